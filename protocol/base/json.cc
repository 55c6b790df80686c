#include "protocol/base/json.h"

#include <jansson.h>

#include <cmath>
#include <limits>

#include "protocol/base/text.h"

namespace omx {
namespace {

// Jansson refuses invalid UTF-8.
std::string with_valid_utf8(std::string_view text) {
    auto valid = printable(text, BidiControls::keep);
    for (size_t i = 0; i < text.size(); i++)
        if (static_cast<unsigned char>(text[i]) < 0x80) valid[i] = text[i];
    return valid;
}

std::string in_one_line(const json_t* value) {
    // Jansson does not escape DEL, which TOML forbids and terminals hide.
    auto append = [](const char* piece, size_t bytes, void* to) {
        for (char c : std::string_view(piece, bytes))
            static_cast<std::string*>(to)->append(c == 0x7f ? "\\u007f" : std::string_view(&c, 1));
        return 0;
    };
    constexpr size_t kExactDigits = std::numeric_limits<double>::digits10;
    std::string text;
    json_dump_callback(value, append, &text, JSON_ENCODE_ANY | JSON_REAL_PRECISION(kExactDigits));
    return printable(text, BidiControls::escape);
}

bool is_nested(json_t* value) {
    auto* first = json_is_array(value) ? json_array_get(value, 0) : json_object_iter_value(json_object_iter(value));
    return json_is_array(first) || json_is_object(first);
}

// Jansson's own indentation would give each field of a row a line.
std::string in_lines(json_t* value, const std::string& outer) {
    std::string text, inner = outer + "  ";
    auto add = [&](const std::string& label, json_t* member) {
        text.append(text.empty() ? "" : ",").append(inner).append(label);
        text += is_nested(member) ? in_lines(member, inner) : in_one_line(member);
    };
    for (size_t i = 0; i < json_array_size(value); i++) add("", json_array_get(value, i));
    for (auto* at = json_object_iter(value); at; at = json_object_iter_next(value, at))
        add(Json(json_object_iter_key(at)).line() + ": ", json_object_iter_value(at));
    return json_is_array(value) ? "[" + text + outer + "]" : "{" + text + outer + "}";
}

}  // namespace

Json::Json(json_t* owned) : value_(owned ? owned : json_null(), json_decref) {}
Json::Json() : Json(json_null()) {}
Json::Json(bool flag) : Json(json_boolean(flag)) {}
Json::Json(int64_t number) : Json(json_integer(number)) {}
Json::Json(std::string_view text) : Json(json_stringn(with_valid_utf8(text).data(), text.size())) {}

Json Json::rounded(double number, int decimals) {
    if (decimals == 0 && std::abs(number) < 0x1p63) return std::llrint(number);
    double scale = std::pow(10, decimals);
    return Json(json_real(std::rint(number * scale) / scale));
}

Json Json::object(Fields fields) { return Json(json_object()).add(fields); }
Json Json::array() { return Json(json_array()); }
Json Json::parse(std::string_view text) { return Json(json_loadb(text.data(), text.size(), JSON_ALLOW_NUL, nullptr)); }

Json& Json::add(Fields fields) {
    for (const auto& [key, field] : fields)
        json_object_setn(value_.get(), with_valid_utf8(key).data(), key.size(), field.value_.get());
    return *this;
}

void Json::append(const Json& item) { json_array_append(value_.get(), item.value_.get()); }

std::string Json::line() const { return in_one_line(value_.get()); }
std::string Json::lines() const { return in_lines(value_.get(), "\n") + "\n"; }

}  // namespace omx
