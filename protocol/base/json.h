// The JSON that commands and reports print. Jansson writes it, and only json.cc sees that library.
#pragma once
#include <concepts>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

struct json_t;

namespace omx {

// Copies refer to the same value. An object keeps the order of its fields.
class Json {
public:
    using Fields = std::initializer_list<std::pair<std::string_view, Json>>;

    Json();  // null
    Json(bool);
    Json(int64_t);
    // Jansson has no greater integer than INT64_MAX.
    template <std::integral Number>
    Json(Number number) : Json(std::in_range<int64_t>(number) ? static_cast<int64_t>(number) : INT64_MAX) {}
    // Each byte of invalid UTF-8 or of a C1 control becomes '?'. Other control characters are escaped.
    Json(std::string_view);
    Json(const std::string& text) : Json(std::string_view(text)) {}
    Json(const char* text) : Json(std::string_view(text)) {}

    // Without decimals it is an integer. What is not finite becomes null.
    static Json rounded(double, int decimals = 0);
    static Json object(Fields = {});
    static Json array();
    static Json array(const auto& items, auto to_json) {
        auto all = array();
        for (const auto& item : items) all.append(to_json(item));
        return all;
    }
    // What is no object or array becomes null.
    static Json parse(std::string_view);

    Json& add(Fields);
    void append(const Json& item);

    // All in one line, without a newline.
    [[nodiscard]] std::string line() const;
    // An object or array with a line for each member, so that grep finds a row. A member is broken up too if it begins
    // with an object or array.
    [[nodiscard]] std::string lines() const;

private:
    explicit Json(json_t* owned);
    std::shared_ptr<json_t> value_;
};

}  // namespace omx
