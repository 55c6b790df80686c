// The names of users or groups, from /etc/passwd or /etc/group, and else from the system's name service.
#pragma once
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace omx {

class Accounts {
public:
    // From lines of the form name:password:id:… What they lack is looked up in `database`, if one is named.
    explicit Accounts(const std::string& text, std::string database = {});
    static Accounts users();
    static Accounts groups();

    // Takes a name, or an id in decimal digits.
    [[nodiscard]] std::optional<uint32_t> id_of(const std::string& name) const;
    // Gives the id in digits if it has no name.
    [[nodiscard]] std::string name_of(uint32_t id) const;
    // Only those in the file.
    [[nodiscard]] std::vector<std::string> names() const;

private:
    [[nodiscard]] Accounts looked_up(const std::string& key) const;

    std::string database_;
    std::map<std::string, uint32_t> ids_;
    std::map<uint32_t, std::string> names_;
};

}  // namespace omx
