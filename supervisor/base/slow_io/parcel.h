// Values and open files that one supervisor passes to another of its job. Both run the same program and trust each
// other, so the format has no version, and values are taken out in the order in which they were put in.
#pragma once
#include "protocol/base/unique_fd.h"
#include "protocol/wire/codec.h"

namespace omx {

class Parcel : public codec::Local {
public:
    // It may stand for a served file (served_file.h).
    using SharedFile = std::shared_ptr<UniqueFd>;

    Parcel() = default;
    explicit Parcel(Bytes values) : bytes_(std::move(values)) {}
    // For a parcel without files.
    [[nodiscard]] const Bytes& values() const { return bytes_; }

    // A UniqueFd must stay open until the parcel is sent.
    void put(const auto&... values) {
        Writer out(bytes_);
        codec::Encoder(out, this)(values...);
    }
    void get(auto&... values) {
        Reader in(View(bytes_).subspan(read_));
        codec::Decoder(in, this)(values...);
        OMX_CHECK(in.ok(), "taking more out of a parcel than was put in");
        read_ = bytes_.size() - in.left();
    }
    template <class T>
    T take() {
        T value{};
        get(value);
        return value;
    }

    // Over a SEQPACKET socket. Neither waits, so the receiver must know that the parcel has been sent.
    [[nodiscard]] Status send(int socket) const;
    static Result<Parcel> receive(int socket);

    // For the codec. A file is encoded as its position from 1, negated for a served file. 0 stands for none.
    int64_t add_file(const UniqueFd&);
    int64_t add_file(const SharedFile&);
    void take_file(int64_t position, UniqueFd&);
    void take_file(int64_t position, SharedFile&);

private:
    Bytes bytes_;
    size_t read_ = 0;
    std::vector<int> outgoing_;
    std::vector<SharedFile> held_, served_;
    std::vector<UniqueFd> incoming_;
};

}  // namespace omx
