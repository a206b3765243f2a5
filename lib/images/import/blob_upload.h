// The op images_upload: copies blobs from a command's file into the store, which verifies them.
// They stay there from the event "ready" until the connection is closed.
#pragma once

#include <functional>
#include <memory>

#include "agent/control.h"
#include "agent/requests.h"
#include "client/call.h"

namespace p2p::images {

// The engine must outlive `control`.
void serve_uploads(agent::Control& control, engine::LocalEngine& engine);

// An error may follow success.
std::unique_ptr<client::Call> upload_blobs(const client::Callee& callee,
                                           const agent::UploadRequest& request,
                                           const std::shared_ptr<const Fd>& file,
                                           const std::function<void(const Status&)>& on_stored);

}  // namespace p2p::images
