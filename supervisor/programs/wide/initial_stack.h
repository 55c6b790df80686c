// The arguments and the environment of a process that has just executed a program, and has not run yet.
#pragma once
#include <sys/user.h>

#include <optional>
#include <string>
#include <vector>

#include "protocol/syscalls/guest_memory.h"

namespace omx {

class InitialStack {
public:
    // Empty if it cannot be read.
    static std::optional<InitialStack> read(GuestMemory&, uint64_t stack_pointer);

    [[nodiscard]] std::vector<std::string> arguments() const;
    [[nodiscard]] std::optional<std::string> variable(std::string_view name) const;
    [[nodiscard]] uint64_t auxiliary(uint64_t type) const;

    void set_argument(size_t index, std::string text);
    void set_variable(std::string_view name, std::string_view value);
    void remove_variable(std::string_view name);
    // As the last entry, even if there is one of that name.
    void append_variable(std::string_view name, std::string_view value);
    [[nodiscard]] bool is_changed() const { return is_changed_; }
    // Writes a changed copy below the original, which /proc goes on showing. Returns the new stack pointer.
    std::optional<uint64_t> write(GuestMemory&) const;

private:
    struct Text {
        uint64_t address = 0;  // 0: it is new.
        std::string text;
    };
    uint64_t stack_pointer_ = 0;
    std::vector<Text> arguments_, environment_;
    std::vector<uint64_t> auxiliary_;
    bool is_changed_ = false;
};

// For a thread that is stopped behind its exec. A 32-bit or privileged program has none.
std::optional<InitialStack> changeable_stack_of(HomeTid, GuestMemory&);
void install_stack(HomeTid, GuestMemory&, const InitialStack&);

}  // namespace omx
