// ServiceConfig: the configuration file of one service, as `p2p init` and `p2p join` complete it.
// Whatever an operator has written stays as it is.
#pragma once

#include <string>
#include <vector>

#include "tools/p2p/parser/config_text.h"

namespace p2p::cli {

class ServiceConfig {
 public:
  using Values = std::vector<std::string>;

  // `section` is the service's command. Errors: as parse_config().
  static Result<ServiceConfig> parse(std::string text, std::string section);

  const std::string& text() const { return text_; }
  bool is_changed() const { return is_changed_; }
  // Empty if the name is not set.
  Values get(const std::string& name) const;
  std::string first(const std::string& name) const;

  // Does nothing if the name is set.
  Status set_default(const std::string& name, const std::string& value);
  // Replaces the value. kExists if the setting does not stand on a line of its own.
  Status set(const std::string& name, const std::string& value);
  // Drops duplicates. kExists if the list does not stand on one line as this class writes it.
  Status set_list(const std::string& name, const Values& values);

 private:
  ServiceConfig(std::string text, std::string section, ConfigText parsed)
      : text_(std::move(text)), section_(std::move(section)), parsed_(std::move(parsed)) {}
  bool is_named(const Setting& setting, const std::string& name) const;
  Status insert(const std::string& name, const std::string& line, const Values& values);
  // Takes the text, if it then says that.
  Status change_to(std::string text, const std::string& name, const Values& values);

  std::string text_, section_;
  ConfigText parsed_;
  bool is_changed_ = false;
};

}  // namespace p2p::cli
