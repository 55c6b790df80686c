// The first page of a save file (docs/internals/saving.md#the-file). All but its first sector is zeroes, so that a
// disk replaces it as a whole or not at all.
#pragma once
#include "protocol/wire/frames.h"

namespace omx {

// What has become of the job since its save. It is one byte behind the checksum, so that it can change while others
// read the file. Version 1 does not tell. A job that has `failed` has exited by itself, but perhaps because of a
// signal.
enum class JobFate : uint8_t { unknown = 0, ran_on = 1, ended_with_save = 2, finished = 4, failed = 8 };

// Of a job whose signals nobody has watched. A shell passes on its child's death as a status above 128.
JobFate fate_by_status(int wait_status);

struct SaveHeader {
    static constexpr uint32_t kVersion = 2, kFateAt = 80;
    static constexpr std::string_view kMagic{"omxsup save\n\0\0\0\0", 16};
    static constexpr uint64_t kMostFileBytes = uint64_t{1} << 40, kMostManifestBytes = uint64_t{1} << 33;

    bool is_being_updated = false;  // Then the file may be longer than `file_bytes`.
    uint64_t file_bytes = 0, manifest_at = 0, manifest_bytes = 0;
    PageDigest manifest_checksum{};  // With its padding to whole pages.
    uint32_t version = kVersion;
    JobFate fate = JobFate::ran_on;

    [[nodiscard]] Bytes encode() const;
    // `page` is shorter if the file is.
    static Result<SaveHeader> decode(View page, uint64_t real_file_bytes);
};

constexpr uint64_t whole_pages(uint64_t bytes) { return (bytes + 4095) / 4096 * 4096; }

}  // namespace omx
