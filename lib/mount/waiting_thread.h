// What has become of a thread, of any process, that waits in a read.
#pragma once

#include <sys/types.h>

#include <string_view>

namespace p2p::mount {

// Has it got a signal that ends it? The kernel lets it go only when its read is answered. One that
// it handles itself must wait instead, as it does while a disk is read: programs take a read that
// such a signal breaks off for a broken disk, and a page of a mapped file that cannot be read kills
// them. False if that cannot be known, as in another pid namespace: the thread then ends when its
// read does.
bool is_dying(pid_t thread);

// The same by the text of its /proc/PID/status (proc(5)).
bool tells_of_death(std::string_view status);

}  // namespace p2p::mount
