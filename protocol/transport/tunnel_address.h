// The address of one end of an ssh tunnel: "tunnel:ID:PLACE". It stands for an abstract unix socket, so that no file is
// left behind, and means nothing on another machine.
#pragma once
#include <string>
#include <string_view>

namespace omx {

constexpr std::string_view kTunnelScheme = "tunnel:";
constexpr size_t kTunnelIdDigits = 16;
// What fits into the name of a unix socket.
constexpr size_t kMostPlaceBytes = 80;

// Whether a user names a machine to be reached by ssh: USER@HOST or ssh://[USER@]HOST[:PORT].
inline bool is_ssh_place(std::string_view place) {
    if (place.starts_with("unix:") || place.starts_with(kTunnelScheme)) return false;
    return place.starts_with("ssh://") || place.contains('@');
}

inline std::string tunnel_address(std::string_view id, std::string_view place) {
    return std::string(kTunnelScheme).append(id).append(":").append(place);
}

// "tunnel:7117" is a host of that name.
inline bool is_tunnel_address(std::string_view address) {
    constexpr size_t kColon = kTunnelScheme.size() + kTunnelIdDigits;
    return address.starts_with(kTunnelScheme) && address.size() > kColon && address[kColon] == ':';
}

// An address as its user knows it: the ssh place of a tunnel, and any other address unchanged.
inline std::string_view place_of_address(std::string_view address) {
    return is_tunnel_address(address) ? address.substr(kTunnelScheme.size() + kTunnelIdDigits + 1) : address;
}

}  // namespace omx
