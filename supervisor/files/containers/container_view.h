// The files that the processes of one container see: its root, its mounts and its users (docs/internals/containers.md).
// It holds until one of its mounts changes. It owns a descriptor of that root, and the pins of its images.
#pragma once
#include <sys/stat.h>

#include <map>
#include <memory>

#include "loader/os/container_root.h"
#include "protocol/metadata/names.h"
#include "supervisor/files/containers/id_map.h"
#include "supervisor/files/containers/scan_count.h"

namespace omx {

class ThreadsDescriptor;

class ContainerView {
public:
    // What the processes of one view have in common.
    struct Identity {
        uint64_t mounts = 0, users = 0, root_mount = 0, root_inode = 0;
        bool may_unmount = false;
        bool operator==(const Identity&) const = default;

        // Nothing if the thread is in no container, or may lack a right that we have with PlainAccess.
        static std::optional<Identity> of(HomeTid);
    };
    struct ImageFile {
        std::string path;  // In the container.
        ino_t inode = 0;
    };

    // Null if it cannot be examined.
    static std::shared_ptr<ContainerView> of(HomeTid, const Identity&, uint32_t serial);

    [[nodiscard]] const Identity& identity() const { return identity_; }
    [[nodiscard]] const std::string& prefix() const { return root_->prefix(); }
    [[nodiscard]] const std::string& mountinfo() const { return mountinfo_; }
    [[nodiscard]] bool is_local(uint64_t mount) const { return local_mounts_.contains(mount); }
    // It has POLLPRI once after a mount has changed.
    [[nodiscard]] int mount_changes() const { return mount_changes_.get(); }
    // The path of the directory that a link in /proc leads to. It is empty if that path leads elsewhere.
    [[nodiscard]] std::string path_behind(const std::string& link) const;
    void translate_owner(struct stat&) const;

    // An image is a served mount that never changes. This gives the one in which a path probably lies, or 0.
    [[nodiscard]] uint64_t image_at(std::string_view path) const;
    [[nodiscard]] bool has_image() const { return threads_root_ != nullptr; }
    // The root for the file threads, and the server whose threads work for the images.
    [[nodiscard]] const std::shared_ptr<ThreadsDescriptor>& threads_root() const { return threads_root_; }
    [[nodiscard]] dev_t server() const { return server_; }
    ScanCount& scans() { return scans_; }
    // 0 if there are too many, or the path is too long for a deputy.
    PinId pin(ImageFile);
    [[nodiscard]] const ImageFile* pinned(PinId) const;
    [[nodiscard]] std::vector<PinId> pins() const;

private:
    ContainerView() = default;
    void sort_mounts(HomeTid);

    Identity identity_;
    std::unique_ptr<ContainerRoot> root_;
    std::string mountinfo_;
    UniqueFd mount_changes_;
    IdMap users_, groups_;
    std::set<uint64_t> local_mounts_;
    std::map<std::string, uint64_t, std::less<>> images_;  // By the place of every mount. It is 0 for the others.
    std::shared_ptr<ThreadsDescriptor> threads_root_;
    dev_t server_ = 0;
    ScanCount scans_;
    PinId first_pin_ = 0;
    std::vector<ImageFile> pinned_;
};

// For a file thread. The path has no links.
UniqueFd open_in_container(const ThreadsDescriptor& root, const std::string& inner_path, int flags);

}  // namespace omx
