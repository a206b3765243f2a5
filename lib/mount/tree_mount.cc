#include "mount/tree_mount.h"

#define FUSE_USE_VERSION 35
#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <condition_variable>
#include <cstdarg>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/optional_library.h"
#include "mount/mount_point.h"
#include "mount/tree.h"
#include "mount/waiting_thread.h"
#include "os/rooted.h"

namespace p2p::mount {
namespace {

// As many reads can wait for a disk before names have to wait too.
constexpr unsigned kThreads = 4;
// Reads that the kernel makes ahead of its programs: each may wait for a chunk, and those beyond
// this wait for one of them.
constexpr unsigned kMostReadsAhead = 4096;
// A content never changes.
constexpr double kForever = 365.0 * 24 * 3600;
constexpr int kGreetingMs = 10'000;
// How often a thread is looked at that waits for bytes and has got a signal.
constexpr int kSignalCheckMs = 100;
constexpr std::uint64_t kBlockBytes = 512;  // of st_blocks
constexpr std::size_t kMaxNameBytes = 255;

// The functions of libfuse3, as its header declares them. Each is looked up in `library`.
struct Fuse {
  OptionalLibrary library;

#define P2P_FUSE_FUNCTION(name) \
  decltype(&fuse_##name) name = library.find<decltype(&fuse_##name)>("fuse_" #name)  // NOLINT
  // Newer headers have a macro of this name.
  using SessionNew = fuse_session*(fuse_args*, const fuse_lowlevel_ops*, std::size_t, void*);
  SessionNew* session_new = library.find<SessionNew*>("fuse_session_new");
  P2P_FUSE_FUNCTION(session_mount);
  P2P_FUSE_FUNCTION(session_unmount);
  P2P_FUSE_FUNCTION(session_destroy);
  P2P_FUSE_FUNCTION(session_exit);
  P2P_FUSE_FUNCTION(session_fd);
  P2P_FUSE_FUNCTION(session_receive_buf);
  P2P_FUSE_FUNCTION(session_process_buf);
  P2P_FUSE_FUNCTION(opt_free_args);
  P2P_FUSE_FUNCTION(req_userdata);
  P2P_FUSE_FUNCTION(req_ctx);
  P2P_FUSE_FUNCTION(req_interrupt_func);
  P2P_FUSE_FUNCTION(reply_err);
  P2P_FUSE_FUNCTION(reply_buf);
  P2P_FUSE_FUNCTION(reply_entry);
  P2P_FUSE_FUNCTION(reply_attr);
  P2P_FUSE_FUNCTION(reply_open);
  P2P_FUSE_FUNCTION(reply_readlink);
  P2P_FUSE_FUNCTION(reply_statfs);
  P2P_FUSE_FUNCTION(reply_xattr);
  P2P_FUSE_FUNCTION(add_direntry);
  P2P_FUSE_FUNCTION(add_direntry_plus);
  decltype(&fuse_set_log_func) set_log_func = nullptr;  // before version 3.7, it logs to stderr
};

Result<Fuse> open_fuse(const std::vector<std::string>& names) {
  OptionalLibrary library(names);
  if (!library)
    return usage_error(Cause::kUnsupported, "mounting needs libfuse3, and this host has no ",
                       absl::StrJoin(names, " and no "),
                       "; install the package fuse3 (RHEL: fuse3 and fuse3-libs)");
  Fuse fuse{library};
  if (!fuse.library.missing().empty())
    return usage_error(Cause::kUnsupported, "this host's libfuse3 is too old: it lacks ",
                       fuse.library.missing(),
                       "; install version 3.3 or later of the package fuse3");
  fuse.set_log_func = library.find<decltype(fuse.set_log_func)>("fuse_set_log_func");
  return fuse;
}

// Those of the library that was opened first: there is one in a process.
const Fuse& fuse(const Fuse* opened = nullptr) {
  static const Fuse kept = *opened;
  return kept;
}

Status check_device(const std::string& device) {
  const Fd fd(::open(device.c_str(), O_RDWR | O_CLOEXEC));
  if (fd) return {};
  if (errno == EACCES || errno == EPERM)
    return usage_error(Cause::kPermissionDenied, "mounting needs ", device,
                       ", which this user cannot open; as root, run ", "`chmod 666 ", device,
                       "`, or mount as root");
  return usage_error(Cause::kUnsupported, "mounting needs the kernel's FUSE, and there is no ",
                     device,
                     "; load it with `modprobe fuse`. A container must be started with "
                     "`--device /dev/fuse --cap-add SYS_ADMIN`, and on a host with AppArmor also "
                     "`--security-opt apparmor=unconfined`");
}

// What libfuse3 said last, which it would print to stderr.
std::mutex fuse_log_mutex;
std::string last_fuse_log;  // guarded by fuse_log_mutex

void keep_fuse_log(fuse_log_level, const char* format, va_list arguments) {
  std::array<char, 512> line{};
  std::vsnprintf(line.data(), line.size(), format, arguments);
  const std::lock_guard lock(fuse_log_mutex);
  last_fuse_log = line.data();
  while (last_fuse_log.ends_with('\n')) last_fuse_log.pop_back();
}

Error fuse_error(const std::string& what) {
  const std::lock_guard lock(fuse_log_mutex);
  return io_error(what, last_fuse_log.empty() ? "" : ": ", last_fuse_log);
}

// The cause is not known here: fusermount3 prints it, and libfuse3 reports only the failure.
Error mount_error(const std::filesystem::path& folder) {
  const Error why = fuse_error(absl::StrCat("cannot mount at ", folder.string()));
  return why.reworded(
      why.message,
      ". If permission was denied, check AppArmor: a Docker container needs `--cap-add SYS_ADMIN "
      "--security-opt apparmor=unconfined`, and Ubuntu 25.04 and later let users mount only in "
      "some folders, such as below their home, /mnt or /tmp");
}

// Reads that were asked for and have no answer yet. Whoever takes one out answers it.
class OpenReads {
 public:
  struct One {
    fuse_req_t request;
    pid_t thread;  // that reads
    bool has_signal = false;
  };

  ByteSource::Read add(fuse_req_t request, pid_t thread) {
    const std::lock_guard lock(mutex_);
    reads_.emplace(++last_, One{request, thread});
    return last_;
  }
  fuse_req_t take_any() {
    const std::lock_guard lock(mutex_);
    return reads_.empty() ? nullptr : erase(reads_.begin());
  }
  // False if it was answered before. The caller may be a thread that nobody joins, so the session
  // must outlast `reply`; see wait_for_answers().
  bool answer(ByteSource::Read read, auto reply) {
    std::unique_lock lock(mutex_);
    const auto found = reads_.find(read);
    if (found == reads_.end()) return false;
    const fuse_req_t request = erase(found);
    ++answering_;
    lock.unlock();
    reply(request);
    lock.lock();
    if (--answering_ == 0) answered_.notify_all();
    return true;
  }
  void wait_for_answers() {
    std::unique_lock lock(mutex_);
    answered_.wait(lock, [this] { return answering_ == 0; });
  }

  void on_signal(fuse_req_t request) {
    const std::lock_guard lock(mutex_);
    for (auto& [read, one] : reads_)
      if (one.request == request && !std::exchange(one.has_signal, true)) ++with_signal_;
  }
  bool have_signals() const { return with_signal_ > 0; }
  // Those whose threads must end.
  std::vector<ByteSource::Read> dying() {
    const std::lock_guard lock(mutex_);
    std::vector<ByteSource::Read> found;
    for (const auto& [read, one] : reads_)
      if (one.has_signal && is_dying(one.thread)) found.push_back(read);
    return found;
  }

 private:
  using Reads = absl::flat_hash_map<ByteSource::Read, One>;
  fuse_req_t erase(Reads::iterator found) {
    const One one = found->second;
    reads_.erase(found);
    with_signal_ -= one.has_signal;
    return one.request;
  }

  std::mutex mutex_;
  // Guarded by mutex_.
  ByteSource::Read last_ = 0;
  Reads reads_;
  int answering_ = 0;  // begun, and not ended
  std::condition_variable answered_;
  std::atomic<int> with_signal_ = 0;  // read without it too
};

// A request of the kernel, and the memory that it is read into.
class Received {
 public:
  Received() = default;
  Received(const Received&) = delete;
  Received& operator=(const Received&) = delete;
  ~Received() { std::free(buffer_.mem); }

  // Takes the next one and has it answered. What libfuse3 returns: bytes, 0 at the end, or less.
  int take(fuse_session* session) {
    const int taken = fuse().session_receive_buf(session, &buffer_);
    if (taken > 0) fuse().session_process_buf(session, &buffer_);
    return taken;
  }

 private:
  fuse_buf buffer_{};
  // Later versions of the library have a longer one.
  [[maybe_unused]] std::array<std::size_t, 8> more_{};
};

struct Impl final : TreeMount {
  Impl(std::shared_ptr<const Manifest> manifest, ByteSource& given_bytes, MountOptions given)
      : tree(std::move(manifest), given.shown, given.times),
        bytes(given_bytes),
        options(std::move(given)) {}
  ~Impl() override;

  Status start(const std::filesystem::path& folder);
  Status greet() const;
  Status start_threads();
  void serve();

  bool shows_owners() const { return tree.is_archive() && options.restore == Restore::kAll; }
  Metadata metadata_of(const Item& item) const;
  std::vector<Xattr> xattrs_of(Node node) const;
  std::optional<fuse_entry_param> entry_of(Node node) const;
  void let_dying_go();

  const Tree tree;
  ByteSource& bytes;
  const MountOptions options;
  const uid_t user = getuid();
  const gid_t group = getgid();
  // What the kernel can do without. Set while greeting.
  bool needs_open = true, needs_opendir = true;
  fuse_session* session = nullptr;
  Fd ending;  // readable once the threads are to end
  std::vector<std::thread> threads;
  std::atomic<bool> closing = false, was_unmounted = false;
  // Shared with answers that come when this is gone.
  const std::shared_ptr<OpenReads> reads = std::make_shared<OpenReads>();
};

Impl& impl_of(fuse_req_t request) { return *static_cast<Impl*>(fuse().req_userdata(request)); }

void on_init(void* impl, fuse_conn_info* connection) {
  const auto can = [&](unsigned what) { return (connection->capable & what) != 0; };
  static_cast<Impl*>(impl)->needs_open = !can(FUSE_CAP_NO_OPEN_SUPPORT);
  static_cast<Impl*>(impl)->needs_opendir = !can(FUSE_CAP_NO_OPENDIR_SUPPORT);
  if (can(FUSE_CAP_CACHE_SYMLINKS)) connection->want |= FUSE_CAP_CACHE_SYMLINKS;
  if (static_cast<Impl*>(impl)->shows_owners() && can(FUSE_CAP_POSIX_ACL))
    connection->want |= FUSE_CAP_POSIX_ACL;
  // Requests are short, and answers lie in memory.
  connection->want &= ~(FUSE_CAP_SPLICE_READ | FUSE_CAP_SPLICE_WRITE | FUSE_CAP_SPLICE_MOVE);
  // Whoever reads past the kernel's cache would wait where no signal reaches it.
  connection->want &= ~FUSE_CAP_ASYNC_DIO;
  connection->max_background = kMostReadsAhead;
  connection->congestion_threshold = kMostReadsAhead;
}

void on_lookup(fuse_req_t request, fuse_ino_t folder, const char* name) {
  const Impl& impl = impl_of(request);
  const auto node = impl.tree.find(folder, name);
  // Without a number: there is none, and the kernel may remember it.
  fuse_entry_param entry{};
  entry.entry_timeout = kForever;
  if (node) entry = *impl.entry_of(*node);
  fuse().reply_entry(request, &entry);
}

void on_getattr(fuse_req_t request, fuse_ino_t node, fuse_file_info*) {
  const auto entry = impl_of(request).entry_of(node);
  if (!entry) return (void)fuse().reply_err(request, ENOENT);
  fuse().reply_attr(request, &entry->attr, kForever);
}

void on_readlink(fuse_req_t request, fuse_ino_t node) {
  const auto item = impl_of(request).tree.look(node);
  if (!item || item->target == nullptr) return (void)fuse().reply_err(request, EINVAL);
  fuse().reply_readlink(request, item->target->c_str());
}

// Without a call for each open file, where the kernel can do without; its cache is kept either way.
void on_open(fuse_req_t request, fuse_ino_t, fuse_file_info* file) {
  if (!impl_of(request).needs_open) return (void)fuse().reply_err(request, ENOSYS);
  file->keep_cache = 1;
  fuse().reply_open(request, file);
}

void on_opendir(fuse_req_t request, fuse_ino_t, fuse_file_info* folder) {
  if (!impl_of(request).needs_opendir) return (void)fuse().reply_err(request, ENOSYS);
  folder->keep_cache = 1;
  folder->cache_readdir = 1;
  fuse().reply_open(request, folder);
}

template <bool kPlus>
void on_readdir(fuse_req_t request, fuse_ino_t node, std::size_t size, off_t offset,
                fuse_file_info*) {
  const Impl& impl = impl_of(request);
  auto from = static_cast<std::uint64_t>(offset);
  std::vector<char> listed(size);
  std::size_t filled = 0;
  const auto add = [&](const char* name, Node one, std::uint64_t next) {
    const fuse_entry_param entry = impl.entry_of(one).value();
    char* const out = listed.data() + filled;
    const std::size_t left = size - filled;
    const auto place = static_cast<off_t>(next);
    const std::size_t taken =
        kPlus ? fuse().add_direntry_plus(request, out, left, name, &entry, place)
              : fuse().add_direntry(request, out, left, name, &entry.attr, place);
    if (taken > left) return false;
    filled += taken;
    return true;
  };
  // The first two places are those that every folder has.
  bool has_space = true;
  if (from == 0) has_space = add(".", node, ++from);
  if (from == 1 && has_space) has_space = add("..", impl.tree.parent(node), ++from);
  while (has_space) {
    const auto child = impl.tree.child(node, from - 2);
    if (!child) break;
    from = child->next + 2;
    has_space = add(std::string(child->name).c_str(), child->node, from);
  }
  fuse().reply_buf(request, listed.data(), filled);
}

void on_read(fuse_req_t request, fuse_ino_t node, std::size_t size, off_t offset, fuse_file_info*) {
  const Impl& impl = impl_of(request);
  const auto from = static_cast<std::uint64_t>(offset);
  const auto item = impl.tree.look(node);
  if (!item || item->kind != Item::Kind::kFile)
    return (void)fuse().reply_err(request, item ? EISDIR : ENOENT);
  size = std::min<std::uint64_t>(size, item->size_bytes - std::min(from, item->size_bytes));
  if (size == 0) return (void)fuse().reply_buf(request, nullptr, 0);
  const ByteSource::Read id = impl.reads->add(request, fuse().req_ctx(request)->pid);
  // From here on the request may have its answer, and be gone.
  fuse().req_interrupt_func(
      request,
      [](fuse_req_t interrupted, void* open) {
        static_cast<OpenReads*>(open)->on_signal(interrupted);
      },
      impl.reads.get());
  impl.bytes.read(
      id, item->first_byte + from, size, [id, open = impl.reads](const Result<ByteView>& got) {
        open->answer(id, [&](fuse_req_t waiting) {
          if (got)
            fuse().reply_buf(waiting, reinterpret_cast<const char*>(got->data()), got->size());
          else
            fuse().reply_err(waiting, EIO);
        });
      });
}

// A `size` of 0 asks for the length.
void reply_xattr_bytes(fuse_req_t request, const std::string& bytes, std::size_t size) {
  if (size == 0) return (void)fuse().reply_xattr(request, bytes.size());
  if (size < bytes.size()) return (void)fuse().reply_err(request, ERANGE);
  fuse().reply_buf(request, bytes.data(), bytes.size());
}

// After ENOSYS the kernel sends no more requests of the kind.
void on_getxattr(fuse_req_t request, fuse_ino_t node, const char* name, std::size_t size) {
  const Impl& impl = impl_of(request);
  if (!impl.tree.is_archive()) return (void)fuse().reply_err(request, ENOSYS);
  for (const Xattr& xattr : impl.xattrs_of(node))
    if (xattr.name == name) return reply_xattr_bytes(request, xattr.value, size);
  fuse().reply_err(request, ENODATA);
}

void on_listxattr(fuse_req_t request, fuse_ino_t node, std::size_t size) {
  const Impl& impl = impl_of(request);
  if (!impl.tree.is_archive()) return (void)fuse().reply_err(request, ENOSYS);
  std::string names;
  // The kernel guards the values of trusted attributes, but leaves their names to the file system.
  for (const Xattr& xattr : impl.xattrs_of(node))
    if (!xattr.name.starts_with("trusted.") || fuse().req_ctx(request)->uid == 0)
      names.append(xattr.name).push_back('\0');
  reply_xattr_bytes(request, names, size);
}

void on_statfs(fuse_req_t request, fuse_ino_t) {
  const Tree& tree = impl_of(request).tree;
  struct statvfs status {};
  status.f_bsize = status.f_frsize = kBlockBytes;
  status.f_blocks = (tree.total_bytes() + kBlockBytes - 1) / kBlockBytes;
  status.f_files = tree.items();
  status.f_namemax = kMaxNameBytes;
  fuse().reply_statfs(request, &status);
}

constexpr fuse_lowlevel_ops kOperations{.init = on_init,
                                        .lookup = on_lookup,
                                        .getattr = on_getattr,
                                        .readlink = on_readlink,
                                        .open = on_open,
                                        .read = on_read,
                                        .opendir = on_opendir,
                                        .readdir = on_readdir<false>,
                                        .statfs = on_statfs,
                                        .getxattr = on_getxattr,
                                        .listxattr = on_listxattr,
                                        .readdirplus = on_readdir<true>};
// A libfuse3 that is older than its headers warns of the later operations.
constexpr std::size_t kOperationsBytes =
    offsetof(fuse_lowlevel_ops, readdirplus) + sizeof kOperations.readdirplus;

Metadata Impl::metadata_of(const Item& item) const {
  const bool is_folder = item.kind == Item::Kind::kFolder;
  if (item.metadata == nullptr) {
    const std::uint32_t mode = item.kind == Item::Kind::kSymlink ? 0777
                               : is_folder || item.is_executable ? 0555
                                                                 : 0444;
    return {.mode = item.is_private ? mode & S_IRWXU : mode,
            .uid = user,
            .gid = group,
            .mtime_seconds = item.time != 0 ? item.time : options.time};
  }
  Metadata shown = restorable(*item.metadata, is_folder, options.restore);
  if (!shows_owners()) {
    if (shown.gid != group) shown.mode = with_group_as_others(shown.mode);
    shown.uid = user;
    shown.gid = group;
  }
  return shown;
}

std::vector<Xattr> Impl::xattrs_of(Node node) const {
  const auto item = tree.look(node);
  return item ? metadata_of(*item).xattrs : std::vector<Xattr>();
}

std::optional<fuse_entry_param> Impl::entry_of(Node node) const {
  const auto item = tree.look(node);
  if (!item) return std::nullopt;
  fuse_entry_param entry{};
  entry.ino = node;
  entry.attr_timeout = entry.entry_timeout = kForever;
  const Metadata metadata = metadata_of(*item);
  struct stat& status = entry.attr;
  status.st_ino = node;
  status.st_nlink = item->links;  // of a folder: how many are in it is not counted
  status.st_uid = metadata.uid;
  status.st_gid = metadata.gid;
  status.st_size = static_cast<off_t>(item->size_bytes);
  status.st_blksize = 4096;
  status.st_blocks = static_cast<blkcnt_t>((item->size_bytes + kBlockBytes - 1) / kBlockBytes);
  status.st_atim = status.st_mtim =
      status.st_ctim = {metadata.mtime_seconds, metadata.mtime_nanoseconds};
  const mode_t type = item->kind == Item::Kind::kFolder    ? S_IFDIR
                      : item->kind == Item::Kind::kSymlink ? S_IFLNK
                                                           : S_IFREG;
  status.st_mode = type | metadata.mode;
  return entry;
}

void Impl::let_dying_go() {
  const auto interrupt = [](fuse_req_t waiting) { fuse().reply_err(waiting, EINTR); };
  for (const ByteSource::Read id : reads->dying())
    if (reads->answer(id, interrupt)) bytes.cancel(id);
}

Status Impl::start(const std::filesystem::path& folder) {
  P2P_ASSIGN(const Fuse opened, open_fuse(options.libraries));
  if (const auto set_log = fuse(&opened).set_log_func) set_log(keep_fuse_log);
  // Only root may mount with suid.
  const char* const suid = shows_owners() && geteuid() == 0 ? "suid" : "nosuid";
  std::string flags =
      absl::StrCat("-oro,", suid, ",nodev,default_permissions,subtype=", kMountType,
                   ",fsname=", options.shown_name, options.allow_others ? ",allow_other" : "");
  std::string name = "p2p";
  std::array<char*, 3> words = {name.data(), flags.data(), nullptr};
  fuse_args arguments{2, words.data(), 0};
  session = fuse().session_new(&arguments, &kOperations, kOperationsBytes, this);
  fuse().opt_free_args(&arguments);
  if (session == nullptr) return fuse_error("cannot create a FUSE session");
  if (fuse().session_mount(session, folder.c_str()) != 0) return mount_error(folder);
  P2P_TRY(greet());
  return start_threads();
}

// The kernel's first request, and what may be asked with it.
Status Impl::greet() const {
  const int device = fuse().session_fd(session);
  pollfd asked{device, POLLIN, 0};
  Received received;
  if (poll(&asked, 1, kGreetingMs) <= 0 || received.take(session) <= 0)
    return io_error(Cause::kTimeout, "timed out waiting for the kernel's FUSE driver");
  // Several threads ask for the next request, and only one gets it.
  if (fcntl(device, F_SETFL, fcntl(device, F_GETFL) | O_NONBLOCK) != 0)
    return io_error(cause_of_errno(errno), "cannot set up FUSE: ", std::strerror(errno));
  return {};
}

Status Impl::start_threads() {
  ending = Fd(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  if (!ending) return io_error(cause_of_errno(errno), "cannot set up FUSE: ", std::strerror(errno));
  try {
    for (unsigned i = 0; i < kThreads; ++i) threads.emplace_back([this] { serve(); });
  } catch (const std::system_error& failure) {
    return io_error(Cause::kOutOfResources, "cannot start a thread: ", failure.what());
  }
  return {};
}

void Impl::serve() {
  // One for each thread: a request then wakes one of them.
  const Fd epoll(epoll_create1(EPOLL_CLOEXEC));
  epoll_event request{EPOLLIN | EPOLLEXCLUSIVE, {}}, end{EPOLLIN, {}};
  epoll_ctl(epoll.get(), EPOLL_CTL_ADD, fuse().session_fd(session), &request);
  epoll_ctl(epoll.get(), EPOLL_CTL_ADD, ending.get(), &end);
  Received received;
  while (!closing) {
    const int taken = received.take(session);
    if (taken == -EAGAIN) {
      epoll_event woken{};
      epoll_wait(epoll.get(), &woken, 1, reads->have_signals() ? kSignalCheckMs : -1);
    } else if (taken <= 0 && taken != -EINTR) {
      break;
    }
    if (reads->have_signals()) let_dying_go();
  }
  if (!closing && !was_unmounted.exchange(true) && options.on_unmounted) options.on_unmounted();
}

Impl::~Impl() {
  closing = true;
  if (ending) eventfd_write(ending.get(), 1);
  for (std::thread& thread : threads) thread.join();
  if (session == nullptr) return;
  while (const fuse_req_t waiting = reads->take_any()) fuse().reply_err(waiting, ENODEV);
  reads->wait_for_answers();
  fuse().session_unmount(session);
  fuse().session_destroy(session);
}

}  // namespace

Status TreeMount::check_host(const MountOptions& options) {
  P2P_TRY(open_fuse(options.libraries));
  return check_device(options.device);
}

Result<std::unique_ptr<TreeMount>> TreeMount::open(std::shared_ptr<const Manifest> manifest,
                                                   ByteSource& bytes,
                                                   const std::filesystem::path& folder,
                                                   MountOptions options) {
  auto impl = std::make_unique<Impl>(std::move(manifest), bytes, std::move(options));
  P2P_TRY(impl->start(folder));
  return std::unique_ptr<TreeMount>(std::move(impl));
}

}  // namespace p2p::mount
