// The checksums of a save file, and what shows whether a job's file has changed. All are XXH3 with 128 bits.
#pragma once
#include "supervisor/saving/file/saved_files.h"
#include "supervisor/saving/file/transfer_meter.h"

namespace omx {

PageDigest checksum_of(View);
Result<ChangeStamp> change_stamp_of(int fd);
// Of a file's first bytes.
Result<PageDigest> checksum_of_file(int fd, uint64_t bytes, TransferMeter&);

// False for an empty text.
bool has_text_at(const std::string& path, uint64_t offset, const std::string& text);

// These fail if the file ends or takes no more. The error is only the reason.
Status read_fully(int fd, std::span<std::byte> into, uint64_t offset);
Status write_fully(int fd, View, uint64_t offset);

}  // namespace omx
