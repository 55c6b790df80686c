// Feeds broken save files to their reader, and what that accepts to its users. fuzz_save SECONDS [SEED]
#include <fcntl.h>
#include <sys/stat.h>

#include "loader/image/image_check.h"
#include "protocol/security/hex.h"
#include "supervisor/cli/saving/save_info.h"
#include "supervisor/saving/file/file_digests.h"
#include "supervisor/saving/file/fresh_pids.h"
#include "supervisor/saving/file/tree_plan.h"
#include "tests/fuzz/mutate.h"
#include "tests/unit/small_save.h"

using namespace omx;

namespace {

// Its checksums are right, or the reader would hardly ever get beyond them.
Bytes file_with(Bytes manifest, View page, fuzz::Random& random) {
    SaveHeader header{.manifest_at = 2 * kPage, .manifest_bytes = manifest.size()};
    manifest.resize(whole_pages(manifest.size()));
    header.file_bytes = header.manifest_at + manifest.size();
    header.manifest_checksum = checksum_of(manifest);
    for (auto* number : {&header.file_bytes, &header.manifest_at, &header.manifest_bytes})
        if (random() % 32 == 0) *number = random() >> random() % 64;
    auto file = header.encode();
    file.insert(file.end(), page.begin(), page.end());
    file.insert(file.end(), manifest.begin(), manifest.end());
    return file;
}

// False if a user's text reaches the terminal as it is, or a restore would choose an impossible pid.
bool use(SaveReader& reader) {
    TransferMeter meter;
    for (const auto& process : reader.job().processes)
        std::ignore = reader.read_pages(process.pages, meter, [](uint64_t, View) { return Status(); });
    std::ignore = reader.check_rest(meter);
    std::ignore = plan_tree(reader.job());
    if (auto pid = first_fresh_pid(reader.job().notes.past.pids, 32768, 7); pid < 2 || pid >= 32768) return false;
    auto text = save_info_text(reader);
    std::erase(text, '\n');
    return text == printable(text) && !save_info_json(reader).empty();
}

}  // namespace

int main(int argc, char** argv) try {
    fuzz::Session session(argc, argv);
    Bytes page(kPage, std::byte{1});
    auto job = small_saved_job();
    job.digests = {{}, checksum_of(page)};
    job.processes[0].pages = {{0x400000, 1, 1}};
    job.notes.search = {{{RawText("/data"), 2}}, {{RawText("/data/state"), S_IFREG, 4, 5}}};
    job.notes.past = {1, {{300, 400}}};
    const auto whole = job.encode();
    auto nasty = [](fuzz::Random& random) { return random() % 2 ? random() % 400 : random() >> random() % 64; };
    size_t rounds = 0, accepted = 0;
    for (; session.goes_on(); rounds++) {
        auto manifest = whole;
        fuzz::mutate(manifest, session.random, 0, nasty);
        auto bytes = file_with(std::move(manifest), page, session.random);
        if (rounds % 8 == 0) fuzz::mutate(bytes, session.random, 1, nasty);
        UniqueFd file(memfd_create("save", MFD_CLOEXEC));
        if (!write_fully(file.get(), bytes, 0)) return std::printf("the file cannot be written\n"), 1;
        auto reader = SaveReader::read(std::move(file));
        accepted += reader.has_value();
        if (reader && !use(*reader)) return std::printf("file %zu is misused\n", rounds), 1;
    }
    std::printf("%zu rounds, %zu inputs accepted\n", rounds, accepted);
    return accepted ? 0 : 1;
} catch (const std::exception& error) {
    return std::printf("%s\n", error.what()), 1;
}
