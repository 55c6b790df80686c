#include <doctest/doctest.h>
#include <fcntl.h>

#include "loader/os/automounts.h"
#include "supervisor/files/cache/mount_table.h"

using namespace omx;

namespace {

constexpr std::string_view kMountsOfLab =
    "1 0 0:20 / / rw - zfs tank rw\n"
    "3 2 8:1 /ann /home/ann\\040b rw - ext4 /dev/a rw\n"
    "2 1 0:21 / /home rw shared:1 - autofs auto.home rw,indirect\n"
    "4 2 0:22 / /home/bob rw - nfs4 a:/bob rw\n"
    "5 1 0:23 / /data rw - autofs systemd-1 rw,direct\n"
    "6 5 8:2 / /data rw - xfs /dev/b rw\n"
    "7 6 0:24 / /data/tmp rw - tmpfs none rw\n"
    "8 6 0:25 / /data/more rw - autofs auto.data rw,offset\n"
    "9 1 0:26 / /proc rw - proc proc rw\n"
    "10 1 8:3 / /srv/disk rw - ext4 /dev/c rw\n"
    "11 1 8:4 / /stick rw - vfat /dev/d rw\n"
    "nonsense\n";

}  // namespace

TEST_CASE("automounts: a path is managed as far as its last name on autofs") {
    const Automounts automounts(kMountsOfLab);
    for (const auto* path : {"", "/", "/homes/ann", "/srv/disk"}) CHECK(automounts.managed_part(path).empty());
    for (const auto* path : {"/home", "/home/absent/file", "/data/more/file"})
        CHECK(automounts.managed_part(path).compare(path) == 0);
    CHECK(automounts.managed_part("/home/ann b/src/file").compare("/home/ann b") == 0);
    CHECK(automounts.managed_part("/data/tmp/file").compare("/data") == 0);
    CHECK(automounts.manages(UniqueFd(open("/", O_PATH)).get(), "data"));
    CHECK_FALSE(automounts.manages(UniqueFd(open("/proc", O_PATH)).get(), "data"));
}

TEST_CASE("automounts: only the one in which the job has started is kept busy") {
    const std::string lines(kMountsOfLab);
    const MountTable table(lines, {}, "/home/ann b/src");
    for (uint64_t id : {3, 10}) CHECK(table.find(id).value_or(MountTraits{.may_pin = false}).may_pin);
    for (uint64_t id : {6, 7, 8}) {
        auto mount = table.find(id).value_or(MountTraits());
        CHECK((mount.passes_autofs && !mount.may_pin && !mount.may_poll));
    }
}

TEST_CASE("automounts: a file system that is not cached gives only the way to one that is") {
    const std::string lines(kMountsOfLab);
    const MountTable table(lines, {});
    for (uint64_t id : {1, 11})
        CHECK(table.find(id).value_or(MountTraits()).names == MountTraits::Names::ways_to_mounts);
    for (uint64_t id : {4, 9}) CHECK_FALSE(table.find(id));
    for (const auto* path : {"/home", "/home/ann b", "/srv"}) CHECK(table.leads_to_cached_mount(path));
    for (const auto* path : {"/home/bob", "/home/ann", "/usr", "/stick"})
        CHECK_FALSE(table.leads_to_cached_mount(path));
}
