// The encoding of an image. It is inside save files, so it is a stored format and must never change.
#include "loader/image/image.h"

#include "loader/image/image_check.h"

namespace omx {
namespace {

// Most actions are the default one, so only the others are encoded.
struct IndexedAction {
    uint8_t index = 0;
    SignalAction action;
    [[nodiscard]] bool is_sound() const { return index < std::tuple_size_v<decltype(Image::actions)>; }
};

void visit_image(auto&& visit, auto& image, std::vector<IndexedAction>& actions) {
    visit(image.pid, image.personality, image.borrows, image.locks_future, image.barriers, image.keys, image.handled,
          image.kernel_version);
    visit.packed(image.name);
    visit(image.mm, image.limits, image.core, image.auxv, actions, image.files, image.regions, image.threads,
          image.pending, image.cpu_timers, image.contents);
}

}  // namespace

Bytes to_bytes(const Image& image) {
    std::vector<IndexedAction> changed;
    for (uint8_t index = 0; const auto& action : image.actions) {
        if (action.handler | action.flags | action.restorer | action.mask) changed.push_back({index, action});
        index++;
    }
    Bytes bytes;
    Writer out(bytes);
    visit_image(codec::Encoder<codec::Wire>(out), image, changed);
    if (image.inner) {
        codec::put(out, image.inner);
        for (pid_t tid : image.inner_tids) out.put(tid);
    }
    return bytes;
}

Result<Image> Image::decode(View body) {
    Reader in(body);
    Image image;
    std::vector<IndexedAction> changed;
    visit_image(codec::Decoder<codec::Wire>(in), image, changed);
    if (in.left() > 0) {
        codec::get(in, image.inner);
        while (image.inner_tids.size() < image.threads.size()) image.inner_tids.push_back(in.get<pid_t>());
    }
    if (!in.finished()) return fail("image: it does not end where its parts end");
    for (const auto& [index, action] : changed) image.actions[index] = action;
    OMX_TRY(check_image(image));
    return image;
}

}  // namespace omx
