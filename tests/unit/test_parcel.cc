#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>

#include <map>
#include <set>

#include "supervisor/base/slow_io/parcel.h"

using namespace omx;

namespace {

struct Luggage {
    std::map<int, std::optional<std::string>> texts;
    std::set<std::pair<int, char>> pairs;
    std::vector<bool> marks;
    Bytes bulk;
    bool operator==(const Luggage&) const = default;
};

struct ParcelSockets {
    ParcelSockets() {
        std::array<int, 2> ends{};
        REQUIRE(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends.data()) == 0);
        sender.reset(ends[0]), receiver.reset(ends[1]);
    }
    UniqueFd sender, receiver;
};

}  // namespace

TEST_CASE_FIXTURE(ParcelSockets, "a parcel carries more values than a socket holds, and more files than a message") {
    const Luggage sent{{{1, std::string(5000, '\n')}, {2, std::nullopt}}, {{3, 'x'}}, {true, false}, Bytes(4 << 20)};
    std::vector<Parcel::SharedFile> files(300);
    for (size_t i = 1; i < files.size(); i++) {
        files[i] = std::make_shared<UniqueFd>(memfd_create("file", MFD_CLOEXEC));
        lseek(files[i]->get(), static_cast<off_t>(i), SEEK_SET);
    }
    Parcel parcel;
    parcel.put(sent, files);
    REQUIRE(parcel.send(sender.get()));
    auto arrived = Parcel::receive(receiver.get());
    REQUIRE(arrived);
    Luggage got;
    arrived->get(got, files);
    CHECK((got == sent));
    CHECK_FALSE(files.at(0));
    for (size_t i = 1; i < 300; i++) CHECK(lseek(files.at(i)->get(), 0, SEEK_CUR) == i);
    CHECK_FALSE(Parcel::receive(receiver.get()));
}

TEST_CASE_FIXTURE(ParcelSockets, "a parcel whose files could not all be sent is refused") {
    UniqueFd file(fcntl(sender.get(), F_DUPFD_CLOEXEC, 500));
    Parcel parcel;
    parcel.put(file);
    file.reset();
    CHECK_FALSE(parcel.send(sender.get()));
    CHECK_FALSE(Parcel::receive(receiver.get()));
}
