// The names of users or groups, from /etc/passwd or /etc/group. omxsup is linked statically, so it can't load the
// libraries for other sources of names, such as LDAP.
#pragma once
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace omx {

class Accounts {
public:
    // From lines of the form name:password:id:…
    explicit Accounts(const std::string& text);
    static Accounts users();
    static Accounts groups();

    // Takes a name, or an id in decimal digits.
    [[nodiscard]] std::optional<uint32_t> id_of(const std::string& name) const;
    // Gives the id in digits if it has no name.
    [[nodiscard]] std::string name_of(uint32_t id) const;
    [[nodiscard]] std::vector<std::string> names() const;

private:
    std::map<std::string, uint32_t> ids_;
    std::map<uint32_t, std::string> names_;
};

}  // namespace omx
