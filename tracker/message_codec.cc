#include "base/fields.h"
#include "tracker/messages.h"

namespace p2p::tracker {
namespace {

// By this count a reader tells them from other appended elements, which it skips.
constexpr std::uint32_t kMarkElements = 7, kStatusElements = 7;

void word_field(auto& fields, auto& word) {
  if (fields.has_more(1, word.has_value()))
    fields.bytes(fields.present(word), kMaxSignedRecordBytes, "word");
}

void shown_fields(auto& fields, auto& shown) {
  printable_field(fields, shown.name, kMaxShownNameBytes, "name");
  fields.numbers("release", shown.release, shown.state, shown.runs);
  if (!fields.has_more(1, shown.rollout || !shown.host.empty())) return;
  fields.text(shown.host, kMaxShownNameBytes, "host");
  if (!fields.has_more(1, shown.rollout.has_value())) return;
  auto& rollout = fields.present(shown.rollout);
  fields.tuple("rollout", [&] {
    fields.numbers("rollout", rollout.stage, rollout.stages, rollout.bake_seconds,
                   rollout.bake_left);
    fields.flag(rollout.has_failed, "failed");
    fields.flag(rollout.is_forked, "forked");
    fields.text(rollout.why, kMaxShownWhyBytes, "why");
  });
}

void follower_fields(auto& fields, auto& report) {
  fields.record("report", [&] {
    fields.flag(report.is_first, "is_first");
    fields.bytes(report.sealed, kMaxFollowerReportBytes, "report");
    if (fields.has_more(4, report.shown.has_value()))
      shown_fields(fields, fields.present(report.shown));
  });
  if (!fields.is_next_tuple(kMarkElements, report.mark.has_value())) return;
  auto& mark = fields.present(report.mark);
  fields.tuple("mark", [&] {
    fields.number(mark.turn.state, Turn::State::kFailed, "turn");
    fields.numbers("mark", mark.turn.host, mark.turn.release, mark.turn.serial, mark.record,
                   mark.release, mark.progress);
  });
}

void fields_of(auto& fields, Is<Announce> auto& announce) {
  fields.number(announce.event, Event::kStopped, "event");
  fields.numbers("port", announce.port);
  fields.flag(announce.complete, "complete");
  fields.number(announce.have_permille, kFullPermille, "have_permille");
  fields.number(announce.want, kMaxPeersInMessage, "want");
  fields.list(announce.advertised, kMaxAdvertised, "advertised",
              [&](auto& endpoint) { dialable_field(fields, endpoint, "advertised"); });
  zone_field(fields, announce.zone);
  fields.flag(announce.starving, "starving");
  if (fields.is_next(FieldType::kArray, announce.local.has_value()))
    fields.tuple("local", [&] { dialable_field(fields, fields.present(announce.local), "local"); });
  if (fields.is_next(FieldType::kFlag, announce.reachable.has_value())) {
    fields.flag(fields.present(announce.reachable), "reachable");
    if (fields.is_next(FieldType::kArray, !announce.others.empty()))
      fields.list(announce.others, kMaxAdvertised, "others",
                  [&](auto& endpoint) { dialable_field(fields, endpoint, "others"); });
    return;
  }
  word_field(fields, announce.word);
  if (fields.has_more(1, announce.report.has_value()))
    follower_fields(fields, fields.present(announce.report));
}

void fields_of(auto& fields, Is<Lookup> auto& lookup) {
  fields.number(lookup.want, kMaxPeersInMessage, "want");
  if (!fields.is_next(FieldType::kFlag, lookup.watches)) return;
  fields.flag(lookup.watches, "watches");
  fields.check(lookup.watches, "watches", "false");
}

template <typename Fields>
void peer_fields(Fields& fields, auto& peer) {
  dialable_field(fields, peer.endpoint, "peer");
  if (!fields.has_more(2, !peer.have_percent)) {
    fields.number(fields.present(peer.have_percent), kFullPercent, "have_percent");
    if constexpr (Fields::kReads) peer.complete = peer.have_percent == kFullPercent;
    return;
  }
  fields.flag(peer.complete, "complete");
  fields.flag(peer.far, "far");
  if (fields.has_more(1, peer.local)) fields.flag(peer.local, "local");
}

void fields_of(auto& fields, Is<Handout> auto& handout) {
  milliseconds_field(fields, handout.interval, kMaxInterval, "interval_ms");
  fields.list(handout.peers, kMaxPeersInMessage, "peers",
              [&](auto& peer) { fields.record("peer", [&] { peer_fields(fields, peer); }); });
  if (fields.is_next(FieldType::kFlag, handout.disconnect)) {
    fields.flag(handout.disconnect, "disconnect");
    return fields.check(handout.disconnect, "disconnect", "false");
  }
  word_field(fields, handout.word);
}

void fields_of(auto& fields, Is<Refusal> auto& refusal) {
  printable_field(fields, refusal.text, kMaxRefusalTextBytes, "text");
}

void fields_of(auto& fields, Is<Watch> auto& watch) {
  milliseconds_field(fields, watch.lease, kMaxWatchLease, "lease_ms");
}

void fields_of(auto& fields, Is<Report> auto& report) {
  fields.text(report.name, kMaxReportNameBytes, "name");
  fields.number(report.bytes, kMaxReportedBytes, "bytes");
  fields.number(report.chunks, kMaxChunks, "chunks");
  fields.number(report.have_chunks, report.chunks, "have_chunks");
  fields.number(report.down_rate, kMaxReportedRate, "down_rate");
  fields.number(report.up_rate, kMaxReportedRate, "up_rate");
  fields.bytes(report.columns, kReportColumns, "columns");
  fields.check(report.columns.size() == column_count(report.chunks), "columns",
               "the count does not match the chunks");
  if (!fields.is_next(FieldType::kNumber, report.added != 0)) return;
  fields.numbers("added", report.added);
  fields.check(report.added != 0, "added", "zero");
}

void fields_of(auto& fields, Is<ReportsRequest> auto& request) {
  fields.id(request.after, "after");
  fields.flag(request.only_first, "only_first");
}

void fields_of(auto& fields, Is<Reports> auto& reports) {
  fields.list(reports.reports, kReportsInMessage, "reports", [&](auto& entry) {
    fields.tuple("report", [&] {
      fields.id(entry.follower, "follower");
      fields.bytes(entry.sealed, kMaxFollowerReportBytes, "report");
    });
  });
  if (!fields.is_next_tuple(kStatusElements, reports.status.has_value())) return;
  auto& status = fields.present(reports.status);
  fields.tuple("status", [&] {
    fields.column(reports.reports, "leases", [&](auto& entry) {
      fields.tuple("lease", [&] {
        fields.numbers("age", entry.lease.age_ms);
        fields.flag(entry.lease.is_connected, "connected");
      });
    });
    fields.numbers("status", status.followers, status.serial, status.taken, status.ahead);
    fields.flag(status.is_settled, "settled");
    fields.bytes(reports.outcome, kMaxFollowerReportBytes, "report");
  });
}

void fields_of(auto& fields, Is<ReplicaFrame> auto& frame) {
  fields.numbers("acked", frame.acked);
  fields.flag(frame.closes, "closes");
  fields.bytes(frame.data, kMaxReplicaFrameBytes, "data");
}

void fields_of(auto& fields, Is<ConnectBack> auto& request) {
  fields.numbers("port", request.port);
  fields.check(request.port != 0, "port", "zero");
}

void fields_of(auto& fields, Is<ConnectBackResult> auto& result) {
  dialable_field(fields, result.dialled, "dialled");
  fields.flag(result.reached, "reached");
  fields.numbers("clock", result.clock);
}

void fields_of(auto& fields, Is<Figures> auto& figures) {
  fields.numbers("unlisted", figures.unlisted);
  fields.list(figures.peers, kFiguresInMessage, "peers", [&](auto& peer) {
    fields.record("peer", [&] {
      dialable_field(fields, peer.endpoint, "peer");
      fields.numbers("tag", peer.tag);
      fields.number(peer.state, PeerFigures::State::kPart, "state");
      fields.number(peer.percent, kFullPercent, "percent");
      fields.flag(peer.is_fresh, "fresh");
      if (!fields.has_more(2, peer.rates.has_value())) return;
      auto& rates = fields.present(peer.rates);
      fields.number(rates.down, kMaxReportedRate, "down");
      fields.number(rates.up, kMaxReportedRate, "up");
    });
  });
}

constexpr auto kMessageFields = [](auto& fields, auto& message) {
  fields.id(message.swarm, "swarm");
  fields_of(fields, message);
};

}  // namespace

Bytes encode(const Message& message, Bytes head) {
  const std::size_t start = head.size();
  head = encode_message(message, 1, kMessageFields, std::move(head));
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
  return decode_message<Message>(bytes, kMaxTrackerMessageBytes, "tracker message", 1,
                                 kMessageFields);
}

}  // namespace p2p::tracker
