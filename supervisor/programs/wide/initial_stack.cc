#include "supervisor/programs/wide/initial_stack.h"

#include <sys/auxv.h>
#include <algorithm>
#include <cstring>
#include <utility>
#include "loader/tracing/tracee.h"

namespace omx {

std::optional<InitialStack> InitialStack::read(GuestMemory& memory, uint64_t stack_pointer) {
    constexpr size_t kPieceBytes = 16 << 10, kMaxBytes = 8 << 20;
    std::string bytes;
    for (size_t got = kPieceBytes; got == kPieceBytes && bytes.size() < kMaxBytes;) {
        auto size = bytes.size();
        bytes.resize(size + kPieceBytes);
        got = memory.read(GuestAddr(stack_pointer + size), std::as_writable_bytes(std::span(bytes)).subspan(size));
        bytes.resize(size + got);
    }
    Reader words(std::as_bytes(std::span(bytes)));
    InitialStack stack;
    stack.stack_pointer_ = stack_pointer;
    auto count = words.get<uint64_t>();
    for (auto* list : {&stack.arguments_, &stack.environment_}) {
        while (auto address = words.get<uint64_t>()) {
            if (address - stack_pointer >= bytes.size()) return std::nullopt;
            list->push_back({address, &bytes[address - stack_pointer]});
        }
    }
    for (uint64_t type = 1; type != 0;) {
        type = words.get<uint64_t>();
        stack.auxiliary_.insert(stack.auxiliary_.end(), {type, words.get<uint64_t>()});
    }
    return words.ok() && count == stack.arguments_.size() ? std::optional(std::move(stack)) : std::nullopt;
}

std::vector<std::string> InitialStack::arguments() const {
    std::vector<std::string> all(arguments_.size());
    std::ranges::transform(arguments_, all.begin(), &Text::text);
    return all;
}

std::optional<std::string> InitialStack::variable(std::string_view name) const {
    auto start = std::string(name) + '=';
    for (const auto& entry : environment_)
        if (entry.text.starts_with(start)) return entry.text.substr(start.size());
    return std::nullopt;
}

uint64_t InitialStack::auxiliary(uint64_t type) const {
    for (size_t i = 0; i < auxiliary_.size(); i += 2)
        if (auxiliary_[i] == type) return auxiliary_[i + 1];
    return 0;
}

// All of them move, because libuv takes the space from the first to the last for the title of the process.
void InitialStack::set_argument(size_t index, std::string text) {
    arguments_.at(index).text = std::move(text);
    for (auto& argument : arguments_) argument.address = 0;
    is_changed_ = true;
}

// Programs that set their title find its space by the first and the last of the kernel's entries, so those stay in
// place.
void InitialStack::set_variable(std::string_view name, std::string_view value) {
    if (variable(name) == value) return;
    remove_variable(name);
    auto place = std::ranges::max_element(environment_, {}, &Text::address);
    environment_.insert(place, {0, (std::string(name) + '=').append(value)});
    is_changed_ = true;
}

void InitialStack::remove_variable(std::string_view name) {
    auto start = std::string(name) + '=';
    is_changed_ |= std::erase_if(environment_, [&](const Text& entry) { return entry.text.starts_with(start); }) > 0;
}

void InitialStack::append_variable(std::string_view name, std::string_view value) {
    environment_.push_back({0, (std::string(name) + '=').append(value)});
    is_changed_ = true;
}

std::optional<uint64_t> InitialStack::write(GuestMemory& memory) const {
    constexpr uint64_t kAlignment = 16;
    uint64_t end = stack_pointer_;
    auto push = [&](View data, uint64_t alignment) {
        end = (end - data.size()) / alignment * alignment;
        return memory.write(GuestAddr(end), data) == data.size();
    };
    std::vector<uint64_t> words{arguments_.size()};
    for (const auto* list : {&arguments_, &environment_}) {
        std::string fresh;
        for (const auto& [address, text] : *list)
            if (!address) fresh.append(text).push_back('\0');
        if (!push(std::as_bytes(std::span(fresh)), 1)) return std::nullopt;
        for (uint64_t next = end; const auto& [address, text] : *list)
            words.push_back(address ? address : std::exchange(next, next + text.size() + 1));
        words.push_back(0);
    }
    std::ranges::copy(auxiliary_, std::back_inserter(words));
    return push(std::as_bytes(std::span(words)), kAlignment) ? std::optional(end) : std::nullopt;
}

std::optional<InitialStack> changeable_stack_of(HomeTid tid, GuestMemory& memory) {
    user_regs_struct regs{};
    if (!tracee::registers(tid, regs) || !is_64_bit(regs)) return std::nullopt;
    auto stack = InitialStack::read(memory, regs.rsp);
    if (stack && stack->auxiliary(AT_SECURE)) stack.reset();
    return stack;
}

void install_stack(HomeTid tid, GuestMemory& memory, const InitialStack& stack) {
    user_regs_struct regs{};
    if (!stack.is_changed() || !tracee::registers(tid, regs)) return;
    regs.rsp = stack.write(memory).value_or(regs.rsp);
    tracee::set_registers(tid, regs);
}

}  // namespace omx
