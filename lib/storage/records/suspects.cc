#include "storage/records/suspects.h"

#include <sys/file.h>

#include <algorithm>
#include <set>

#include "absl/strings/escaping.h"
#include "content/checked_record.h"
#include "crypto/digest.h"
#include "os/atomic_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"
#include "storage/files/folders.h"
#include "storage/records/seed_state.h"

namespace p2p {
namespace {

constexpr RecordKind kSuspectsRecord{
    "list of suspect files", {'p', '2', 'p', 'u'}, 1, "something else"};
constexpr std::size_t kSuspectBytes = 40;
constexpr const char* kSuspectsFile = "suspects";

// The records are corrected first, so that a crash repeats the step instead of losing it.
void change_user_suspects(const std::function<Suspects(Suspects&)>& change) {
  const auto folder = make_state_folder();
  const auto cache = open_hash_cache();
  if (!folder || !cache) return;
  const Fd lock = open_folder(*folder);
  flock(lock.get(), LOCK_EX);
  Suspects all = load_user_suspects();
  const Suspects added = change(all);
  if (added.empty()) return;
  cache->distrust(added);
  (void)write_file_atomically(*folder / kSuspectsFile, text_of(all.encode()));
}

}  // namespace

Result<Suspects> Suspects::decode(ByteView bytes) {
  P2P_ASSIGN(ByteView body, unwrap_record(kSuspectsRecord, Digest().view(), bytes));
  if (body.size() % kSuspectBytes != 0 || body.size() / kSuspectBytes > kMaxSuspects)
    return malformed_record(kSuspectsRecord, "wrong length");
  Suspects list;
  for (; !body.empty(); body = body.subspan(kSuspectBytes))
    list.reports_[{get_u64(body.data()), get_u64(&body[8]),
                   static_cast<std::int64_t>(get_u64(&body[16]))}] = {
        static_cast<std::int64_t>(get_u64(&body[24])), get_u64(&body[32])};
  return list;
}

Bytes Suspects::encode() const {
  Bytes body(reports_.size() * kSuspectBytes);
  std::uint8_t* at = body.data();
  for (const auto& [key, report] : reports_) {
    put_u64(at, key.inode);
    put_u64(at + 8, key.size_bytes);
    put_u64(at + 16, static_cast<std::uint64_t>(key.mtime_ns));
    put_u64(at + 24, static_cast<std::uint64_t>(report.ctime_ns));
    put_u64(at + 32, report.time_ns);
    at += kSuspectBytes;
  }
  return wrap_record(kSuspectsRecord, Digest().view(), body);
}

Result<Suspects> Suspects::from_hex(const std::string& text) {
  return decode(bytes_of(absl::HexStringToBytes(text)));
}

std::string Suspects::hex() const { return absl::BytesToHexString(std::string(text_of(encode()))); }

std::string Suspects::tag() const { return empty() ? "" : chunk_digest(encode()).hex(); }

Suspects Suspects::add(const std::vector<FileStamp>& files) {
  // Later than all other reports, even if the clock was set back.
  auto now = static_cast<std::uint64_t>(file_clock_ns());
  for (const auto& [key, report] : reports_) now = std::max(now, report.time_ns + 1);
  Suspects added;
  for (const FileStamp& file : files) added.reports_[key_of(file)] = {file.ctime_ns, now};
  return merge(added);
}

Suspects Suspects::merge(const Suspects& other) {
  Suspects added;
  for (const auto& [key, report] : other.reports_)
    if (const auto [own, is_new] = reports_.try_emplace(key, report);
        is_new || own->second.time_ns < report.time_ns)
      added.reports_[key] = own->second = report;
  if (reports_.size() <= kMaxSuspects) return added;
  // The key breaks ties, so that both sides of an exchange keep the same reports.
  std::set<std::pair<std::uint64_t, Key>> by_time;
  for (const auto& [key, report] : reports_) by_time.emplace(report.time_ns, key);
  for (auto oldest = by_time.begin(); reports_.size() > kMaxSuspects; ++oldest)
    reports_.erase(oldest->second);
  return added;
}

bool Suspects::mark_in(HashRecord& record) const {
  bool has_changed = false;
  for (FileEvidence& file : record.files) {
    if (file.is_suspect() || !contains(file.stamp())) continue;
    file.mark_suspect();
    has_changed = true;
  }
  return has_changed;
}

bool Suspects::erase_from(FileIndex& index) const {
  std::set<std::uint64_t> stamps;
  for (const auto& [key, report] : reports_) {
    const std::uint64_t hash =
        stamp_hash({key.size_bytes, key.mtime_ns, key.inode, report.ctime_ns});
    stamps.insert({hash, hash ^ kProvenStampBit});
  }
  const auto is_suspect = [&](const IndexedFile& file) {
    return file.stamp && stamps.contains(*file.stamp);
  };
  return std::erase_if(index, is_suspect) > 0;
}

Suspects load_user_suspects() {
  const auto folder = state_folder();
  const auto text =
      folder ? read_state_file(*folder / kSuspectsFile, kMaxSuspectsBytes) : folder.error();
  if (!text || !*text) return {};
  return Suspects::decode(bytes_of(**text)).value_or({});
}

void report_suspects(const std::vector<FileStamp>& files) {
  if (!files.empty()) change_user_suspects([&](Suspects& all) { return all.add(files); });
}

void merge_user_suspects(const Suspects& others) {
  if (!others.empty()) change_user_suspects([&](Suspects& all) { return all.merge(others); });
}

}  // namespace p2p
