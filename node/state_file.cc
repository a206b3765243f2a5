#include "node/state_file.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "net/log.h"
#include "os/private_file.h"

namespace p2p::node {
namespace {

constexpr Duration kWriteRetry = std::chrono::seconds(5);
constexpr Duration kLastWriteTimeout = std::chrono::seconds(5);

Status make_private_folders(const std::filesystem::path& folder) {
  if (std::error_code ignored;
      !folder.has_relative_path() || std::filesystem::is_directory(folder, ignored))
    return {};
  P2P_TRY(make_private_folders(folder.parent_path()));
  return make_folder(folder, 0700);
}

Status write_state(const std::filesystem::path& path, const Bytes& bytes) {
  P2P_TRY(make_private_folders(path.parent_path()));
  return write_private_file(path, std::string(text_of(bytes)), Replace::kYes);
}

}  // namespace

StateFile::StateFile(net::Loop& loop, std::filesystem::path path, std::function<Bytes()> encode)
    : path_(std::move(path)),
      encode_(std::move(encode)),
      health_("saving the control state in " + path_.string()),
      write_timer_(loop, [this] { write(); }),
      wait_timer_(loop,
                  [this] {
                    run(writing_);
                    run(waiting_);
                  }),
      inbox_(loop) {}

StateFile::~StateFile() {
  if (is_dirty_)
    thread_.post([path = path_, bytes = encode_()] { static_cast<void>(write_state(path, bytes)); },
                 [] {});
  thread_.finish(std::chrono::steady_clock::now() + kLastWriteTimeout);
}

void StateFile::load(const std::function<Status(ByteView)>& decode) {
  save();  // finds an unwritable folder before anything depends on it
  if (std::error_code ignored; !std::filesystem::exists(path_, ignored)) return;
  const auto text = read_whole_file(path_, kMaxStateFileBytes);
  const Status decoded = text ? decode(bytes_of(*text)) : text.error();
  if (decoded) return;
  set_aside("corrupt");
  corruption_ =
      absl::StrCat("the control state in ", path_.string(), " was unusable at the last start (",
                   decoded.error().message, "), and is rebuilt from what the hosts report");
  net::log_warn(corruption_);
}

void StateFile::set_aside(const std::string& suffix) const {
  std::error_code ignored;
  std::filesystem::rename(path_, path_.string() + "." + suffix, ignored);
}

void StateFile::save(std::function<void()> then) {
  is_dirty_ = true;
  write_timer_.arm(std::max(next_write_, net::Loop::now()));
  if (!then) return;
  if (waiting_.empty() && writing_.empty())
    wait_timer_.arm(net::Loop::now() + (health_.is_down() ? Duration::zero() : kStateWait));
  waiting_.push_back(std::move(then));
}

void StateFile::write() {
  is_dirty_ = false;
  next_write_ = kNever;
  writing_ = std::exchange(waiting_, {});
  const Time began = net::Loop::now();
  thread_.post([path = path_, bytes = encode_(),
                deliver = inbox_.sender<Status>(std::bind_front(
                    &StateFile::on_written, this, began))] { deliver(write_state(path, bytes)); },
               [] {});
}

// The pause keeps constant changes from using the disk all the time.
void StateFile::on_written(Time began, const Status& written) {
  const Time now = net::Loop::now();
  written ? health_.on_success(now) : health_.on_failure(written.error().message, now);
  next_write_ = now + (written ? std::min(now - began, kWriteRetry) : kWriteRetry);
  if (is_dirty_ || !written) save();
  run(writing_);
}

void StateFile::run(Callbacks& callbacks) {
  for (const auto& callback : std::exchange(callbacks, {})) callback();
}

}  // namespace p2p::node
