#include "supervisor/saving/file/save_header.h"

#include <sys/wait.h>

#include <algorithm>
#include <bit>

#include "loader/image/image_check.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {

JobFate fate_by_status(int wait_status) {
    if (wait_status == 0) return JobFate::finished;
    return WIFEXITED(wait_status) && WEXITSTATUS(wait_status) <= 128 ? JobFate::failed : JobFate::ran_on;
}

Bytes SaveHeader::encode() const {
    Bytes page;
    Writer out(page);
    out.raw(kMagic.data(), kMagic.size());
    out.put(version);
    out.put(uint32_t{is_being_updated});
    out.put(file_bytes), out.put(manifest_at), out.put(manifest_bytes), out.put(manifest_checksum);
    out.put(checksum_of(page));
    out.put(fate);
    page.resize(kPage);
    return page;
}

Result<SaveHeader> SaveHeader::decode(View page, uint64_t real_file_bytes) {
    Reader in(page);
    if (!std::ranges::equal(in.raw(kMagic.size()), std::as_bytes(std::span(kMagic))))
        return fail("it is not a file of `omxsup save`");
    if (page.size() < kPage) return fail("it is cut off");
    auto version = in.get<uint32_t>();
    if (version == 0 || version > kVersion)
        return fail(fmt::format("it has version {} of the format, so it is damaged or needs a newer omxsup", version));
    SaveHeader header{in.get<uint32_t>() != 0,
                      in.get<uint64_t>(),
                      in.get<uint64_t>(),
                      in.get<uint64_t>(),
                      in.get<PageDigest>(),
                      version,
                      static_cast<JobFate>(page[kFateAt])};
    auto fate = std::to_underlying(header.fate);
    bool has_sound_fate = version == 1 ? fate == 0 : std::has_single_bit(fate) && header.fate <= JobFate::failed;
    if (!has_sound_fate || !std::ranges::equal(header.encode(), page)) return fail("its header is damaged");
    if (header.file_bytes > kMostFileBytes || header.manifest_bytes > kMostManifestBytes)
        return fail("it is larger than the limit of 1 TiB");
    if (real_file_bytes < header.file_bytes)
        return fail(fmt::format("it is cut off: it has {} of {} bytes", real_file_bytes, header.file_bytes));
    if (real_file_bytes > header.file_bytes && !header.is_being_updated)
        return fail(fmt::format("it is too long: it has {} bytes instead of {}", real_file_bytes, header.file_bytes));
    if (header.manifest_at % kPage || header.manifest_at > header.file_bytes ||
        whole_pages(header.manifest_bytes) > header.file_bytes - header.manifest_at)
        return fail("its header is damaged");
    return header;
}

}  // namespace omx
