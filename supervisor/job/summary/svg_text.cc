#include "supervisor/job/summary/svg_text.h"

#include "protocol/base/text.h"

namespace omx {
namespace {

// The first byte of a character has all its width. An estimate will do, since the reader's font is not known.
size_t width_of_byte(char c) {
    auto byte = static_cast<unsigned char>(c);
    if ((byte & 0xc0) == 0x80) return 0;
    return byte >= 0xe3 ? 2 : 1;
}

}  // namespace

std::string as_xml(std::string_view text) {
    std::string escaped;
    for (char c : printable(text)) {
        if (c == '<' || c == '>' || c == '&' || c == '"')
            escaped += "&#" + std::to_string(int{c}) + ";";
        else
            escaped += c;
        // U+FFFE and U+FFFF are valid in UTF-8, but not in XML.
        if (escaped.ends_with("\xef\xbf\xbe") || escaped.ends_with("\xef\xbf\xbf"))
            escaped.replace(escaped.size() - 3, 3, "???");
    }
    return escaped;
}

size_t text_width(std::string_view text) {
    size_t width = 0;
    for (char c : text) width += width_of_byte(c);
    return width;
}

std::string_view text_head(std::string_view text, size_t width) {
    size_t used = 0;
    for (size_t i = 0; i < text.size(); i++) {
        used += width_of_byte(text[i]);
        if (used > width) return text.substr(0, i);
    }
    return text;
}

std::string_view text_tail(std::string_view text, size_t width) {
    size_t used = 0, start = text.size();
    for (size_t i = text.size(); i-- > 0;) {
        used += width_of_byte(text[i]);
        if (used > width) break;
        if (width_of_byte(text[i]) > 0) start = i;
    }
    return text.substr(start);
}

std::string cut_to_width(std::string_view text, size_t width) {
    auto valid = printable(text);
    return text_width(valid) <= width ? valid : std::string(text_head(valid, width - 1)) + "…";
}

}  // namespace omx
