// The mapped files that the source of a relay passes to the target.
#pragma once
#include "supervisor/migration/between_nodes/relay_channel.h"

namespace omx {

struct Checkpoint;
class FileServer;

Status send_with_files(RelayChannel&, const std::vector<RelayedFile>&, FrameType, View body);

std::vector<RelayedFile> files_to_prefetch(HomePid, KeptFiles&, FileServer&);

Result<std::vector<RelayedFile>> files_of_guest(const Image&, KeptFiles&, FileServer&);

// `image` is made from the checkpoint's. Mappings whose pages are stored become anonymous memory in it.
Result<std::vector<RelayedFile>> files_of_checkpoint(const Checkpoint&, Image& image, KeptFiles&, FileServer&);

}  // namespace omx
