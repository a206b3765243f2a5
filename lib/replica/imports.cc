#include "replica/imports.h"

#include "content/import_registry.h"

namespace p2p::replica {

bool is_import(const Request& request) {
  const std::string_view name = request.name;
  return name.substr(0, name.find('/')) == kImportRegistry && name != kImportRegistry &&
         !request.is_image && request.link.empty();
}

std::optional<Sha256> imported_digest(const Request& request) {
  if (!is_import(request) || request.items.empty() || !request.items.front().blob)
    return std::nullopt;
  return request.items.front().blob->digest;
}

bool is_import_tag(const Request& request) { return request.name.find('@') == std::string::npos; }

std::string_view repository_of(const Request& request) {
  return std::string_view(request.name).substr(0, request.name.find_first_of(":@"));
}

std::string digest_name_of(const Request& request) {
  return std::string(repository_of(request)) +
         "@sha256:" + imported_digest(request).value_or(Sha256()).hex();
}

bool is_import_of(const Request& request, std::string_view repository) {
  if (!is_import(request) || request.is_withdrawn()) return false;
  return repository_of(request) == repository && request.id == request_id(request.name);
}

Status check_tag(const Request* request, const std::string& name, const Authority& authority) {
  const bool is_own = request != nullptr && request->id == request_id(name) &&
                      request->name == name && is_import(*request);
  if (!is_own || request->is_withdrawn())
    return unreachable_error(Cause::kNotFound, name,
                             is_own ? " was withdrawn" : " was not imported",
                             "; `p2p replicas` lists the imported images");
  // No other signer has this id, so only an operator is authorised.
  if (!authority.is_authorized(*request))
    return refused_error(Cause::kPermissionDenied, name,
                         " is not signed by one of this agent's `operators`; `p2p replicas` "
                         "shows how to renew it");
  return {};
}

}  // namespace p2p::replica
