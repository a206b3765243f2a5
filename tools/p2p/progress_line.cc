#include "tools/p2p/progress_line.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include <cstdio>

#include "base/redact.h"
#include "net/log.h"
#include "net/loop.h"
#include "net/terminal_text.h"

namespace p2p::cli {
namespace {

ProgressLine* drawn_line = nullptr;

// Less than the intervals at which progress is told.
constexpr Duration kRedrawInterval = std::chrono::milliseconds(80);

}  // namespace

ProgressLine::ProgressLine()
    : enabled_(isatty(STDERR_FILENO) == 1 && net::log_format() == net::LogFormat::kText) {
  drawn_line = this;
  net::set_before_log_line([] {
    if (drawn_line) drawn_line->wipe();
  });
}

ProgressLine::~ProgressLine() {
  wipe();
  net::set_before_log_line(nullptr);
  drawn_line = nullptr;
}

void ProgressLine::draw(const std::string& text) {
  if (!enabled_) return;
  const Time now = net::Loop::now();
  if (now < next_draw_) return;
  next_draw_ = now + kRedrawInterval;
  std::fprintf(stderr, "\r%s\x1b[K",
               net::cut_to_width(net::terminal_text(redact_secrets(text)), columns()).c_str());
  std::fflush(stderr);
  drawn_ = true;
}

// The last column stays empty: a terminal may wrap after it.
std::size_t ProgressLine::columns() const {
  winsize size{};
  return (ioctl(STDERR_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0 ? size.ws_col : 80) - 1;
}

void ProgressLine::wipe() {
  if (!drawn_) return;
  std::fputs("\r\x1b[K", stderr);
  std::fflush(stderr);
  drawn_ = false;
}

}  // namespace p2p::cli
