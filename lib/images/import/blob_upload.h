// The op images_upload: copies blobs from a command's file into the store, which verifies them.
// They stay there from the event "ready" until the connection is closed.
#pragma once

#include <functional>
#include <memory>

#include "agent/call.h"
#include "agent/control.h"
#include "agent/requests.h"

namespace p2p::images {

// The engine must outlive `control`.
void serve_uploads(agent::Control& control, engine::LocalEngine& engine);

// An error may follow success.
std::unique_ptr<agent::Call> upload_blobs(const agent::Callee& callee,
                                          const agent::UploadRequest& request,
                                          const std::shared_ptr<const Fd>& file,
                                          const std::function<void(const Status&)>& on_stored);

}  // namespace p2p::images
