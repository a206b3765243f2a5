// Connection: one TCP connection of a lane, from the handshake to the last frame. Lives on its
// lane's thread. connection.cc: its life; connection_read.cc: from bytes to frames, messages and
// chunks; connection_write.cc: the other way; connection_parallel.cc: both over several TCP
// connections, where the path needs them.
#pragma once

#include <uv.h>

#include <array>
#include <memory>
#include <optional>

#include "crypto/handshake.h"
#include "net/connection/chunk_inbox.h"
#include "net/connection/compression.h"
#include "net/connection/connection_limits.h"
#include "net/connection/outbox.h"
#include "net/connection/parallel_connections.h"
#include "net/connection/path_watch.h"
#include "net/connection/prefix_offers.h"
#include "net/connection/send_pace.h"
#include "net/transport/bandwidth.h"
#include "net/transport/events.h"

namespace p2p::net {

class Lane;

class Connection : public std::enable_shared_from_this<Connection>, private ParallelUser {
 public:
  Connection(Lane& lane, ConnectionId id, Endpoint remote, bool outbound,
             HandshakeConfig handshake);
  ~Connection();

  // One of the three, once.
  void adopt(int socket);
  void turn_away(int socket);
  void dial();

  void attach(std::shared_ptr<const ContentIo> io) { io_ = std::move(io); }
  void send(const WireMessage& message, bool may_compress = true);
  void send_manifest_part(std::uint32_t offset);
  void send_outline_part(std::uint32_t offset, const Bytes& encoded);
  void drop_chunk(ChunkIndex chunk) { inbox_.drop(chunk); }
  void send_chunk(ChunkIndex chunk, const std::shared_ptr<const OlderFiles>& older);
  void stop_sending(ChunkIndex chunk);
  void consumed(std::size_t weight);
  // A TCP connection that says by its hello that it belongs to this one.
  void add_parallel(const ParallelHello& hello, int socket);
  // Sends what is waiting, then closes.
  void finish();
  void close(Error why);
  // Applies changed limits. From now on those of `bandwidth`, unless that is null.
  void on_limits(std::shared_ptr<Bandwidth> bandwidth = nullptr);
  // Resumes the traffic that was waiting for bandwidth.
  void on_bandwidth(Flow flow);
  void on_drained();
  // Closes it where no frame was completed since it had read this many, and one has begun.
  void check_frame(std::uint64_t frames);
  // These two close it if its packets get no response, and if this host has lost its address.
  void check_path();
  void check_address();

  ConnectionId id() const { return id_; }
  const Endpoint& remote() const { return remote_; }
  bool handshaking() const { return !session_.has_value() && !closed_; }
  // For an incoming handshake: its first message was valid, and has a response.
  bool has_shown_secret() const { return written_ > 0 && !finishing_; }
  // Ends an incoming handshake at once. The other side is told to come back.
  void push_out();
  // After the shortest timeout: false while slow round trips explain the delay.
  bool is_handshake_overdue(Time now, Duration longest);
  bool closed() const { return closed_; }

 private:
  void set_limits();
  bool take(int socket);
  void start();
  std::size_t shake_hands(ByteView data);
  // Where it begins as a strand of another connection, that one gets its socket.
  std::size_t hand_over(ByteView data);
  void tell(decltype(Event::what) what, std::size_t body_bytes = 0);
  void tell_progress();

  // Reading. It pauses while the control thread lags behind, and to keep to the limits.
  void read_on();
  void pause();
  // Takes what waits, and reads on.
  void resume();
  void count_read(std::size_t bytes);
  uv_buf_t place_of_read();
  void on_read(ssize_t count);
  // Lets the lane sleep until the rest of a data frame is there, instead of waking for each packet.
  // `drained`: the last read emptied the socket.
  void adjust_read_threshold(bool drained);
  // The other side has sent its last byte on the first TCP connection, or on a strand.
  void on_ended();
  void on_placed_read(std::size_t count);
  void process_unread();
  void process_and_keep(MutableBytes data);
  // Takes what is complete, and returns how many bytes that was.
  std::size_t process(MutableBytes data);
  void keep(ByteView rest);
  // Where one has begun: its end must come in time.
  void watch_frame();
  void watch_frame_for(Duration time);
  bool frame_begun() const;
  // The rest of the frame that begins so is read to where its payload belongs. False: it is not.
  bool place(ByteView begun);
  // Is there anything against a frame that begins so?
  Status check(const FrameHeader& header) const;
  // Takes the first frame and returns its length, or 0 if it is incomplete.
  Result<std::size_t> take_frame(MutableBytes data);
  // An error is the other side's violation, and ends up in break_off().
  Status on_frame(FrameKind kind, MutableBytes frame);
  Status on_message_frame(ByteView body);
  Status on_data_frame(ByteView body);
  Result<ChunkInbox::Progress> take_payload(ChunkIndex chunk, std::uint32_t offset,
                                            ByteView payload);
  // Lets the inbox see the messages that announce or end data.
  Status note_incoming(WireMessage& message);
  Status note_proof(const peer::Proof& proof);
  void note_outgoing(const WireMessage& message);
  void offer_prefixes(ChunkIndex requested);
  void on_prefix_misfit();
  void break_off(const Error& why);
  void store(ChunkInbox::Progress received);

  // Writing.
  void write(ByteView plain);  // of the handshake; messages and chunks go through the outbox
  void queue(const WireMessage& message, bool may_compress = true);
  bool within_budget();
  void read_ahead();
  // A block that was read for the outbox; `packed` is empty where it is sent as it is.
  struct Reading;
  void on_block(const Reading& reading);
  bool can_write() const;
  void pump();
  // How much payload the next write may take along; none: nothing may go yet. It will be pumped.
  std::optional<std::size_t> payload_to_write();
  // Takes what is to go next out of the outbox, and counts it against the limits.
  Outbox::Filled fill(Bytes& messages, std::size_t payload_bytes);
  void write_next(std::size_t payload_bytes);
  // Measures the link. `was_held`: the data has waited for it since the last frame.
  void note_data_frame(std::size_t bytes, bool was_held, Time now);
  void on_written(int status);
  // Emits ChunkSent for the chunks that have nearly left the kernel, and watches for the others.
  void report_sent();

  // Strands.
  void expect_parallel();
  Status on_parallel_message(const ParallelMessage& message);
  void take_fragments();
  void begin_fragments();
  void write_fragment(std::size_t payload_bytes);
  void on_parallel_free() override { pump(); }
  void on_fragments(std::size_t bytes) override;
  void on_held_back() override;
  void on_parallel_ended() override { on_ended(); }
  void on_parallel_lost(Error why) override { close(std::move(why)); }

  Lane& lane_;
  const ConnectionId id_;
  const Endpoint remote_;
  const bool outbound_;
  uv_tcp_t socket_;
  uv_connect_t connect_;
  uv_write_t write_;
  uv_shutdown_t shutdown_;

  const Time created_at_;
  std::optional<Handshake> handshake_;
  std::optional<Session> session_;
  PrefixKey prefix_key_;
  const std::shared_ptr<std::atomic<std::uint64_t>> wire_bytes_ =
      std::make_shared<std::atomic<std::uint64_t>>();
  MessageReader messages_;
  std::shared_ptr<const ContentIo> io_;
  std::shared_ptr<Bandwidth> bandwidth_;  // of the process, or of its content
  const ConnectionBudget* budget_ = &kSmallBudget;

  Bytes unread_;        // what came in and is no whole frame, or waits while reading is paused
  bool grown_ = false;  // by kReadBytes, for the read that is under way
  // A data frame whose rest is read to its place in a chunk's buffer.
  struct Placed {
    BufferRef buffer;
    std::uint8_t* start;
    std::size_t whole, have;
    // Its head stands on what was received before.
    std::array<std::uint8_t, kFrameHeaderBytes + kDataHeaderBytes> under_head;
  };
  std::optional<Placed> placed_;
  std::size_t read_threshold_ = 1;
  std::uint64_t frames_ = 0;  // completed, and times that reading went on after a pause
  bool frame_watched_ = false;
  std::size_t unconsumed_ = 0;
  bool lagging_ = false;  // the control thread: reading is paused
  Throttle down_;
  bool held_down_ = false;  // by it: reading is paused as well
  Time held_since_{};
  Duration held_for_{0};  // in all, since the frame is watched
  ChunkInbox inbox_;
  SentOffers sent_offers_;
  ReceivedOffers received_offers_;
  ToldRanges lacks_;                   // the other side, by its word
  std::vector<peer::Proof> proofs_;    // of chunks whose data have not come, the latest last
  std::optional<ChunkData> progress_;  // not told yet
  // Held by each job at the writer, until its verdict is told.
  std::shared_ptr<bool> verdicts_ = std::make_shared<bool>();

  Outbox outbox_;
  SendPace pace_;
  LinkRate link_;
  std::optional<Time> last_data_frame_;
  CompressionChoice pack_choice_;
  std::uint64_t manifest_sent_ = 0;  // the end of the furthest part
  ReceiverLoad load_;
  Overloaded peer_load_;
  PathWatch path_;
  Throttle up_;
  bool held_up_ = false;      // by it: a wake-up is to come
  bool was_held_up_ = false;  // since the last data frame
  bool pumps_soon_ = false;
  bool writing_ = false;   // one write at a time: what waits can still be overtaken
  Bytes out_;              // the messages being written
  Outbox::Filled filled_;  // and the data frame after them
  struct Draining {
    ChunkIndex chunk;
    std::uint64_t end;  // written_ after its last frame
  };
  Time send_progress_at_ = kNever;  // the earliest time for the next SendProgress
  std::vector<Draining> draining_;  // written, and not reported as sent
  std::uint64_t written_ = 0;
  bool watches_drain_ = false, watches_path_ = false;

  std::optional<ParallelConnections> parallel_;  // where both sides know of them
  ParallelCount parallel_count_;
  bool sends_fragments_ = false, gets_fragments_ = false;

  bool finishing_ = false;
  bool ended_ = false;  // the first TCP connection, by the other side
  bool shut_ = false;
  bool closed_ = false;
  std::shared_ptr<Connection> self_;  // held until the socket's close callback
};

}  // namespace p2p::net
