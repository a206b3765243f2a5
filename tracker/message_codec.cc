#include <algorithm>

#include "base/canonical_msgpack.h"
#include "tracker/field_codec.h"
#include "tracker/messages.h"

namespace p2p::tracker {
namespace {

enum : std::uint64_t {
  kAnnounce = 1,
  kLookup = 2,
  kHandout = 3,
  kRefusal = 4,
  kWatch = 5,
  kReport = 6,
  kReportsRequest = 7,
  kReports = 8,
  kReplicaFrame = 9,
  kConnectBack = 10,
  kConnectBackResult = 11
};

constexpr std::uint32_t kAnnounceElements = 10;
constexpr std::uint32_t kLookupElements = 3;
constexpr std::uint32_t kHandoutElements = 4;
constexpr std::uint32_t kRefusalElements = 3;
constexpr std::uint32_t kWatchElements = 3;
constexpr std::uint32_t kReportElements = 9;
constexpr std::uint32_t kReportsRequestElements = 4;
constexpr std::uint32_t kReportsElements = 3;
constexpr std::uint32_t kReplicaFrameElements = 5;
constexpr std::uint32_t kConnectBackElements = 3;
constexpr std::uint32_t kConnectBackResultElements = 5;
constexpr std::uint32_t kPairElements = 2;
constexpr std::uint32_t kShownReportElements = 6;
constexpr std::uint32_t kShownRolloutElements = 7;
constexpr std::uint32_t kMarkElements = 7;
constexpr std::uint32_t kStatusElements = 7;
constexpr std::uint32_t kPeerElements = 3;
constexpr std::uint32_t kPeerElementsWithShare = 2;

// A Handout of kMaxPeersInMessage IPv4 peers.
constexpr std::size_t kUsualMessageBytes = 600;

void write_head(CanonicalWriter& writer, std::uint32_t elements, std::uint64_t number,
                const SwarmId& swarm) {
  writer.array(elements);
  writer.uint(number);
  writer.bin(swarm.view());
}

void write(CanonicalWriter& writer, const FollowerReport& report) {
  const auto& shown = report.shown;
  writer.array(!shown ? kPairElements
                      : kShownReportElements + (shown->rollout ? 2 : !shown->host.empty()));
  writer.boolean(report.is_first);
  writer.bin(report.sealed);
  if (!shown) return;
  writer.str(shown->name);
  writer.uint(shown->release);
  writer.uint(shown->state);
  writer.uint(shown->runs);
  if (shown->rollout || !shown->host.empty()) writer.str(shown->host);
  if (!shown->rollout) return;
  const ShownRollout& rollout = *shown->rollout;
  writer.array(kShownRolloutElements);
  writer.uint(rollout.stage);
  writer.uint(rollout.stages);
  writer.uint(rollout.bake_seconds);
  writer.uint(rollout.bake_left);
  writer.boolean(rollout.has_failed);
  writer.boolean(rollout.is_forked);
  writer.str(rollout.why);
}

void write(CanonicalWriter& writer, const RolloutMark& mark) {
  writer.array(kMarkElements);
  writer.uint(static_cast<std::uint8_t>(mark.turn.state));
  writer.uint(mark.turn.host);
  writer.uint(mark.turn.release);
  writer.uint(mark.turn.serial);
  writer.uint(mark.record);
  writer.uint(mark.release);
  writer.uint(mark.progress);
}

void write(CanonicalWriter& writer, const Announce& announce) {
  write_head(writer,
             kAnnounceElements + announce.local.has_value() + announce.word.has_value() +
                 announce.report.has_value() + (announce.report && announce.report->mark),
             kAnnounce, announce.swarm);
  writer.uint(static_cast<std::uint8_t>(announce.event));
  writer.uint(announce.port);
  writer.boolean(announce.complete);
  writer.uint(announce.have_permille);
  writer.uint(announce.want);
  writer.array(static_cast<std::uint32_t>(announce.advertised.size()));
  for (const Endpoint& endpoint : announce.advertised) write_endpoint(writer, endpoint);
  writer.str(announce.zone);
  writer.boolean(announce.starving);
  if (announce.local) {
    writer.array(1);
    write_endpoint(writer, *announce.local);
  }
  if (announce.word) writer.bin(*announce.word);
  if (!announce.report) return;
  write(writer, *announce.report);
  if (announce.report->mark) write(writer, *announce.report->mark);
}

void write(CanonicalWriter& writer, const Lookup& lookup) {
  write_head(writer, kLookupElements, kLookup, lookup.swarm);
  writer.uint(lookup.want);
}

void write(CanonicalWriter& writer, const Handout& handout) {
  write_head(writer, kHandoutElements + handout.word.has_value(), kHandout, handout.swarm);
  writer.uint(static_cast<std::uint64_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(handout.interval).count()));
  writer.array(static_cast<std::uint32_t>(handout.peers.size()));
  for (const PeerRecord& peer : handout.peers) {
    writer.array(peer.have_percent ? kPeerElementsWithShare : kPeerElements + peer.local);
    write_endpoint(writer, peer.endpoint);
    if (peer.have_percent) {
      writer.uint(*peer.have_percent);
      continue;
    }
    writer.boolean(peer.complete);
    writer.boolean(peer.far);
    if (peer.local) writer.boolean(true);
  }
  if (handout.word) writer.bin(*handout.word);
}

void write(CanonicalWriter& writer, const Refusal& refusal) {
  write_head(writer, kRefusalElements, kRefusal, refusal.swarm);
  writer.str(refusal.text);
}

void write(CanonicalWriter& writer, const Watch& watch) {
  write_head(writer, kWatchElements, kWatch, watch.swarm);
  writer.uint(static_cast<std::uint64_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(watch.lease).count()));
}

void write(CanonicalWriter& writer, const Report& report) {
  write_head(writer, kReportElements, kReport, report.swarm);
  writer.str(report.name);
  writer.uint(report.bytes);
  writer.uint(report.chunks);
  writer.uint(report.have_chunks);
  writer.uint(report.down_rate);
  writer.uint(report.up_rate);
  writer.bin(report.columns);
}

void write(CanonicalWriter& writer, const ReportsRequest& request) {
  write_head(writer, kReportsRequestElements, kReportsRequest, request.swarm);
  writer.bin(request.after.view());
  writer.boolean(request.only_first);
}

void write(CanonicalWriter& writer, const Reports& reports) {
  write_head(writer, kReportsElements + reports.status.has_value(), kReports, reports.swarm);
  writer.array(static_cast<std::uint32_t>(reports.reports.size()));
  for (const Reports::Entry& entry : reports.reports) {
    writer.array(kPairElements);
    writer.bin(entry.follower.view());
    writer.bin(entry.sealed);
  }
  if (!reports.status) return;
  writer.array(kStatusElements);
  writer.array(static_cast<std::uint32_t>(reports.reports.size()));
  for (const Reports::Entry& entry : reports.reports) {
    writer.array(kPairElements);
    writer.uint(entry.lease.age_ms);
    writer.boolean(entry.lease.is_connected);
  }
  const RolloutStatus& status = *reports.status;
  for (const std::uint32_t value : {status.followers, status.serial, status.taken, status.ahead})
    writer.uint(value);
  writer.boolean(status.is_settled);
  writer.bin(reports.outcome);
}

void write(CanonicalWriter& writer, const ReplicaFrame& frame) {
  write_head(writer, kReplicaFrameElements, kReplicaFrame, frame.swarm);
  writer.uint(frame.acked);
  writer.boolean(frame.closes);
  writer.bin(frame.data);
}

void write(CanonicalWriter& writer, const ConnectBack& request) {
  write_head(writer, kConnectBackElements, kConnectBack, request.swarm);
  writer.uint(request.port);
}

void write(CanonicalWriter& writer, const ConnectBackResult& result) {
  write_head(writer, kConnectBackResultElements, kConnectBackResult, result.swarm);
  write_endpoint(writer, result.dialled);
  writer.boolean(result.reached);
  writer.uint(result.clock);
}

ConnectBack read_connect_back(CanonicalReader& reader) {
  ConnectBack request;
  request.swarm = read_swarm(reader);
  request.port = static_cast<std::uint16_t>(reader.uint(UINT16_MAX, "port"));
  if (request.port == 0) reader.fail("port", "zero");
  return request;
}

ConnectBackResult read_connect_back_result(CanonicalReader& reader) {
  ConnectBackResult result;
  result.swarm = read_swarm(reader);
  result.dialled = read_dialable(reader, "dialled");
  result.reached = reader.boolean("reached");
  result.clock = static_cast<std::uint32_t>(reader.uint(UINT32_MAX, "clock"));
  return result;
}

ReplicaFrame read_replica_frame(CanonicalReader& reader) {
  ReplicaFrame frame;
  frame.swarm = read_swarm(reader);
  frame.acked = static_cast<std::uint8_t>(reader.uint(UINT8_MAX, "acked"));
  frame.closes = reader.boolean("closes");
  const ByteView data = reader.bin(kMaxReplicaFrameBytes, "data");
  frame.data.assign(data.begin(), data.end());
  return frame;
}

Bytes read_follower_report(CanonicalReader& reader) {
  const ByteView sealed = reader.bin(kMaxFollowerReportBytes, "report");
  return {sealed.begin(), sealed.end()};
}

ReportsRequest read_reports_request(CanonicalReader& reader) {
  ReportsRequest request;
  request.swarm = read_swarm(reader);
  request.after = read_id<PeerId>(reader, "after");
  request.only_first = reader.boolean("only_first");
  return request;
}

Reports read_reports(CanonicalReader& reader) {
  Reports reports;
  reports.swarm = read_swarm(reader);
  const std::uint32_t count = reader.array(kReportsInMessage, "reports");
  for (std::uint32_t i = 0; i < count && !reader.failed(); ++i) {
    reader.tuple(kPairElements, "report");
    const PeerId follower = read_id<PeerId>(reader, "follower");
    reports.reports.push_back({follower, read_follower_report(reader)});
  }
  return reports;
}

Bytes read_word(CanonicalReader& reader) {
  const ByteView word = reader.bin(kMaxSignedRecordBytes, "word");
  return {word.begin(), word.end()};
}

std::uint8_t read_want(CanonicalReader& reader) {
  return static_cast<std::uint8_t>(reader.uint(kMaxPeersInMessage, "want"));
}

Announce read_announce(CanonicalReader& reader) {
  Announce announce;
  announce.swarm = read_swarm(reader);
  announce.event =
      static_cast<Event>(reader.uint(static_cast<std::uint64_t>(Event::kStopped), "event"));
  announce.port = static_cast<std::uint16_t>(reader.uint(UINT16_MAX, "port"));
  announce.complete = reader.boolean("complete");
  announce.have_permille = static_cast<std::uint16_t>(reader.uint(kFullPermille, "have_permille"));
  announce.want = read_want(reader);
  const std::uint32_t advertised = reader.array(kMaxAdvertised, "advertised");
  for (std::uint32_t i = 0; i < advertised && !reader.failed(); ++i)
    announce.advertised.push_back(read_dialable(reader, "advertised"));
  announce.zone = std::string(read_zone(reader));
  announce.starving = reader.boolean("starving");
  return announce;
}

Lookup read_lookup(CanonicalReader& reader) {
  Lookup lookup;
  lookup.swarm = read_swarm(reader);
  lookup.want = read_want(reader);
  return lookup;
}

Handout read_handout(CanonicalReader& reader) {
  constexpr auto kMaxMs =
      std::chrono::duration_cast<std::chrono::milliseconds>(kMaxInterval).count();
  Handout handout;
  handout.swarm = read_swarm(reader);
  handout.interval = std::chrono::milliseconds(reader.uint(kMaxMs, "interval_ms"));
  const std::uint32_t peers = reader.array(kMaxPeersInMessage, "peers");
  handout.peers.reserve(peers);
  for (std::uint32_t i = 0; i < peers && !reader.failed(); ++i) {
    const std::uint32_t elements = reader.array(kMaxMessageElements, "peer");
    PeerRecord& peer = handout.peers.emplace_back();
    peer.endpoint = read_dialable(reader, "peer");
    if (elements == kPeerElementsWithShare) {
      peer.have_percent = static_cast<std::uint8_t>(reader.uint(kFullPercent, "have_percent"));
      peer.complete = peer.have_percent == kFullPercent;
      continue;
    }
    if (elements < kPeerElements) reader.fail("peer", "too few elements");
    peer.complete = reader.boolean("complete");
    peer.far = reader.boolean("far");
    if (elements <= kPeerElements) continue;
    peer.local = reader.boolean("local");
    reader.skip(elements - kPeerElements - 1, "peer");
  }
  return handout;
}

// It ends on somebody's terminal, or page.
std::string read_text(CanonicalReader& reader, std::size_t most, std::string_view field) {
  const std::string_view text = reader.str(most, field);
  if (!std::all_of(text.begin(), text.end(), [](char c) { return c >= ' ' && c <= '~'; }))
    reader.fail(field, "not printable ASCII");
  return std::string(text);
}

Refusal read_refusal(CanonicalReader& reader) {
  Refusal refusal;
  refusal.swarm = read_swarm(reader);
  refusal.text = read_text(reader, kMaxRefusalTextBytes, "text");
  return refusal;
}

Watch read_watch(CanonicalReader& reader) {
  constexpr auto kMaxMs =
      std::chrono::duration_cast<std::chrono::milliseconds>(kMaxWatchLease).count();
  Watch watch;
  watch.swarm = read_swarm(reader);
  watch.lease = std::chrono::milliseconds(reader.uint(kMaxMs, "lease_ms"));
  return watch;
}

Report read_report(CanonicalReader& reader) {
  Report report;
  report.swarm = read_swarm(reader);
  report.name = std::string(reader.str(kMaxReportNameBytes, "name"));
  report.bytes = reader.uint(kMaxReportedBytes, "bytes");
  report.chunks = static_cast<std::uint32_t>(reader.uint(kMaxChunks, "chunks"));
  report.have_chunks = static_cast<std::uint32_t>(reader.uint(report.chunks, "have_chunks"));
  report.down_rate = reader.uint(kMaxReportedRate, "down_rate");
  report.up_rate = reader.uint(kMaxReportedRate, "up_rate");
  const ByteView columns = reader.bin(kReportColumns, "columns");
  if (columns.size() != column_count(report.chunks))
    reader.fail("columns", "the count does not match the chunks");
  report.columns.assign(columns.begin(), columns.end());
  return report;
}

// Takes a copy of the reader, to look ahead. Any other appended element is skipped.
bool is_at_tuple(CanonicalReader reader, std::uint32_t elements) {
  return reader.at_short_array() && reader.array(kMaxMessageElements, "tuple") == elements;
}

ShownRollout read_shown_rollout(CanonicalReader& reader) {
  ShownRollout shown;
  reader.tuple(kShownRolloutElements, "rollout");
  read_numbers(reader, "rollout", shown.stage, shown.stages, shown.bake_seconds, shown.bake_left);
  shown.has_failed = reader.boolean("failed");
  shown.is_forked = reader.boolean("forked");
  shown.why = reader.str(kMaxShownWhyBytes, "why");
  return shown;
}

RolloutMark read_mark(CanonicalReader& reader) {
  RolloutMark mark;
  reader.tuple(kMarkElements, "mark");
  mark.turn.state = static_cast<Turn::State>(
      reader.uint(static_cast<std::uint8_t>(Turn::State::kFailed), "turn"));
  read_numbers(reader, "mark", mark.turn.host, mark.turn.release, mark.turn.serial, mark.record,
               mark.release, mark.progress);
  return mark;
}

void read_status(CanonicalReader& reader, Reports& reports) {
  reader.tuple(kStatusElements, "status");
  reader.tuple(static_cast<std::uint32_t>(reports.reports.size()), "leases");
  for (Reports::Entry& entry : reports.reports) {
    reader.tuple(kPairElements, "lease");
    read_numbers(reader, "age", entry.lease.age_ms);
    entry.lease.is_connected = reader.boolean("connected");
  }
  RolloutStatus& status = reports.status.emplace();
  read_numbers(reader, "status", status.followers, status.serial, status.taken, status.ahead);
  status.is_settled = reader.boolean("settled");
  reports.outcome = read_follower_report(reader);
}

FollowerReport read_report_of_follower(CanonicalReader& reader) {
  const std::uint32_t elements = reader.array(kMaxMessageElements, "report");
  if (elements < kPairElements) reader.fail("report", "too few elements");
  FollowerReport report;
  report.is_first = reader.boolean("is_first");
  report.sealed = read_follower_report(reader);
  if (elements < kShownReportElements) {
    reader.skip(elements - std::min(elements, kPairElements), "report");
    return report;
  }
  ShownFollower shown;
  shown.name = read_text(reader, kMaxShownNameBytes, "name");
  shown.release = reader.uint(UINT64_MAX, "release");
  shown.state = static_cast<std::uint8_t>(reader.uint(UINT8_MAX, "state"));
  shown.runs = reader.uint(UINT64_MAX, "runs");
  const bool has_host = elements > kShownReportElements;
  if (has_host) shown.host = reader.str(kMaxShownNameBytes, "host");
  const bool has_rollout = elements > kShownReportElements + 1;
  if (has_rollout) shown.rollout = read_shown_rollout(reader);
  report.shown = std::move(shown);
  reader.skip(elements - kShownReportElements - has_host - has_rollout, "report");
  return report;
}

Message read_message(CanonicalReader& reader) {
  const std::uint32_t elements = reader.array(kMaxMessageElements, "message");
  const std::uint64_t number = reader.uint(kConnectBackResult, "message number");
  const auto read = [&](std::uint32_t known, auto read_fields) -> Message {
    if (elements < known) reader.fail("message", "too few elements");
    auto message = read_fields(reader);
    std::uint32_t more = elements - std::min(elements, known);
    if constexpr (requires { message.local; })
      if (more > 0 && reader.at_short_array()) {
        reader.tuple(1, "local");
        message.local = read_dialable(reader, "local");
        --more;
      }
    if constexpr (requires { message.word; })
      if (more > 0) message.word = read_word(reader), --more;
    if constexpr (requires { message.report; })
      if (more > 0) {
        message.report = read_report_of_follower(reader);
        if (--more > 0 && is_at_tuple(reader, kMarkElements))
          message.report->mark = read_mark(reader), --more;
      }
    if constexpr (requires { message.status; })
      if (more > 0 && is_at_tuple(reader, kStatusElements)) read_status(reader, message), --more;
    if (more > 0) reader.skip(more, "message");
    return message;
  };
  switch (number) {
    case kAnnounce:
      return read(kAnnounceElements, read_announce);
    case kLookup:
      return read(kLookupElements, read_lookup);
    case kHandout:
      return read(kHandoutElements, read_handout);
    case kRefusal:
      return read(kRefusalElements, read_refusal);
    case kWatch:
      return read(kWatchElements, read_watch);
    case kReport:
      return read(kReportElements, read_report);
    case kReportsRequest:
      return read(kReportsRequestElements, read_reports_request);
    case kReports:
      return read(kReportsElements, read_reports);
    case kReplicaFrame:
      return read(kReplicaFrameElements, read_replica_frame);
    case kConnectBack:
      return read(kConnectBackElements, read_connect_back);
    case kConnectBackResult:
      return read(kConnectBackResultElements, read_connect_back_result);
    default:
      reader.fail("message number", "unknown");
      return {};
  }
}

}  // namespace

Bytes encode(const Message& message, Bytes head) {
  const std::size_t start = head.size();
  CanonicalWriter writer(head, kUsualMessageBytes);
  std::visit([&writer](const auto& value) { write(writer, value); }, message);
  writer.finish();
  const auto* const announce = std::get_if<Announce>(&message);
  if (head.size() - start <= kMaxTrackerMessageBytes || announce == nullptr || !announce->report ||
      !announce->report->shown)
    return head;
  // A full record and a full report leave too little space for the fields of the tracker's page.
  Announce shorter = *announce;
  auto& shown = shorter.report->shown;
  shown->rollout ? shown->rollout.reset() : shown.reset();
  head.resize(start);
  return encode(shorter, std::move(head));
}

Result<Message> decode(ByteView bytes) {
  if (bytes.size() > kMaxTrackerMessageBytes)
    return Error{ErrorCode::kLimit, "tracker message: too long"};
  CanonicalReader reader(bytes);
  Message message = read_message(reader);
  P2P_TRY(reader.finish("tracker message"));
  return message;
}

}  // namespace p2p::tracker
