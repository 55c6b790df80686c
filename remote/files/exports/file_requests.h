// Carries out the requests of one connection, with the rights of the node's user.
#pragma once
#include "remote/files/exports/client_files.h"

namespace omx {

class FileRequests {
public:
    FileRequests(const ExportTree& tree, Visitor visitor, ClientFiles& open)
        : tree_(tree), visitor_(std::move(visitor)), open_(open) {}

    // The response's data is valid until the next request.
    files::FileResponse serve(const files::FileRequest&);

private:
    std::expected<ExportedFile, int> find(const files::Target&);
    files::FileResponse with_data(ssize_t bytes);
    files::FileResponse examine(const ExportedFile&, const files::FileRequest&);
    files::FileResponse open_file(const ExportedFile&, const files::FileRequest&);
    files::FileResponse use_open_file(const ExportedFile&, const files::FileRequest&);
    files::FileResponse change_names(const ExportedFile& directory, const files::FileRequest&);

    const ExportTree& tree_;
    Visitor visitor_;
    ClientFiles& open_;
    std::unique_ptr<char[]> data_ = std::make_unique_for_overwrite<char[]>(files::kMaxDataBytes);
};

}  // namespace omx
