#include "protocol/transport/pass_socket.h"
#include "protocol/transport/descriptor_message.h"

namespace omx {

Status pass_socket(int over, int socket, uint64_t number, Joins as) {
    const std::array words{number, std::to_underlying(as)};
    return send_message(over, std::as_bytes(std::span(words)), {&socket, socket < 0 ? 0U : 1U});
}

PassedSocket take_socket(int over) {
    auto message = receive_message(over);
    if (!message) return {.gone = true};
    Reader words(message->data);
    message->descriptors.resize(1);
    return {std::move(message->descriptors[0]), words.get<uint64_t>(), words.get<Joins>()};
}

}  // namespace omx
