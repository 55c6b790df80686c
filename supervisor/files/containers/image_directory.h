// One directory of a container's image. The file threads examine it, and nothing ever invalidates what they find.
#pragma once
#include <functional>
#include <set>

#include "supervisor/files/containers/container_view.h"

namespace omx {

class ImageDirectory : public std::enable_shared_from_this<ImageDirectory> {
public:
    struct News {
        std::optional<ToldName> itself;  // It comes once, and then `names` begins with all that there are.
        std::vector<ToldName> names;
    };
    // It is called in the loop, and not after this object's end.
    using OnNews = std::function<void(News)>;

    ImageDirectory(std::shared_ptr<ContainerView> view, std::string path, OnNews on_news)
        : view_(std::move(view)), path_(std::move(path)), on_news_(std::move(on_news)) {}

    // A guest has asked for this name, or with an empty one for the directory. After a few, all names are examined.
    void want(const std::string& name);
    [[nodiscard]] bool is_listed() const { return is_listed_; }

    struct Scan;

private:
    void start();
    void finish();

    std::shared_ptr<ContainerView> view_;
    std::string path_;
    OnNews on_news_;
    std::set<std::string> asked_;
    std::vector<std::string> wanted_;  // Since the last scan began.
    std::shared_ptr<Scan> scan_;       // A file thread has it while `is_scanning_`.
    bool is_scanning_ = false, is_listed_ = false;
};

// `done` runs in the loop. It gets the beginning of the pinned file and its ctime, or nothing.
void read_image_file(const ContainerView&, PinId, size_t bytes, std::function<void(View, int64_t ctime_ns)> done);

}  // namespace omx
