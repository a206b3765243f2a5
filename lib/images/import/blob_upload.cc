#include "images/import/blob_upload.h"

#include "engine/local_engine.h"
#include "images/fetch.h"

namespace p2p::images {
namespace {

class UploadSession : public agent::Session {
 public:
  UploadSession(engine::LocalEngine& engine, agent::UploadRequest request,
                std::shared_ptr<const Fd> file, agent::Tell tell)
      : engine_(engine),
        request_(std::move(request)),
        file_(std::move(file)),
        tell_(std::move(tell)) {
    advance();
  }

 private:
  void advance() {
    if (stored_ == request_.blobs.size()) return tell_(agent::event_of("ready"));
    while (handles_.size() < std::min(stored_ + kBlobsAtOnce, request_.blobs.size()))
      open(request_.blobs[handles_.size()]);
  }

  void open(const agent::UploadRequest::Blob& blob) {
    const auto read = [file = file_, first = blob.offset](std::uint64_t offset, MutableBytes out) {
      return read_all(file->get(), out.data(), out.size(), static_cast<off_t>(first + offset),
                      "the archive");
    };
    const origin::Request origin{
        .url = "archive:",
        .local_file = std::make_shared<origin::LocalFile>(origin::LocalFile{blob.bytes, read})};

    engine::Events events;
    events.on_complete = [this](const engine::FetchProgress&) {
      ++stored_;
      advance();
    };
    events.on_failed = tell_;
    handles_.push_back(engine_.open(
        {engine::BlobSource{blob.digest, blob.bytes, origin, request_.image}}, std::move(events)));
  }

  engine::LocalEngine& engine_;
  const agent::UploadRequest request_;
  const std::shared_ptr<const Fd> file_;
  const agent::Tell tell_;
  std::vector<std::unique_ptr<engine::Handle>> handles_;
  std::size_t stored_ = 0;
};

agent::Service upload_service(engine::LocalEngine& engine, const std::shared_ptr<const Fd>& file) {
  return agent::typed_service<agent::UploadRequest>(
      [&engine, file](const agent::UploadRequest& request, const agent::Tell& tell) {
        return std::make_unique<UploadSession>(engine, request, file, tell);
      });
}

}  // namespace

void serve_uploads(agent::Control& control, engine::LocalEngine& engine) {
  control.serve_with_file(agent::UploadRequest::kOp,
                          std::bind_front(upload_service, std::ref(engine)));
}

std::unique_ptr<client::Call> upload_blobs(const client::Callee& callee,
                                           const agent::UploadRequest& request,
                                           const std::shared_ptr<const Fd>& file,
                                           const std::function<void(const Status&)>& on_stored) {
  client::CallHandlers handlers;
  handlers.on_event = [on_stored](const nlohmann::json&) { on_stored({}); };
  handlers.on_end = [on_stored](const Result<nlohmann::json>& last) {
    on_stored(last ? malformed_error("the agent has released the image") : last.error());
  };
  return std::make_unique<client::Call>(
      callee, request, std::move(handlers),
      [&](engine::LocalEngine& engine) { return upload_service(engine, file); },
      client::Call::OnInterrupt::kFail, *file);
}

}  // namespace p2p::images
