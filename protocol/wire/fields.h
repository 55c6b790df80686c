// Finds the fields of a record. Those of a plain struct are its members, in the order of their declaration.
#pragma once
#include <cstddef>
#include <type_traits>

// Lists the fields of a class, or of a struct that has further members, another order, or more than 16.
#define OMX_FIELDS(...) \
    void visit_fields(auto&& visit) { visit(__VA_ARGS__); }

namespace omx::codec {

template <class T>
concept ListsFields = requires(T& value) { value.visit_fields(nullptr); };

struct AnyMember {
    template <class T>
    operator T() const {  // NOLINT(google-explicit-constructor): it has to initialise a member of any type.
        __builtin_unreachable();
    }
};

template <class T, class... Members>
consteval size_t count_members() {
    if constexpr (requires { T{Members{}..., AnyMember{}}; })
        return count_members<T, Members..., AnyMember>();
    else
        return sizeof...(Members);
}

#define OMX_VISIT_IF_COUNT_IS(count, ...) \
    if constexpr (kCount == (count)) {    \
        auto& [__VA_ARGS__] = record;     \
        visit(__VA_ARGS__);               \
    }

template <class T>
void visit_fields(T& record, auto&& visit) {
    if constexpr (ListsFields<T>) {
        record.visit_fields(visit);
    } else {
        constexpr size_t kCount = count_members<T>();
        static_assert(kCount <= 16 && (kCount > 0 || std::is_empty_v<T>), "this struct needs OMX_FIELDS");
        OMX_VISIT_IF_COUNT_IS(1, a)
        OMX_VISIT_IF_COUNT_IS(2, a, b)
        OMX_VISIT_IF_COUNT_IS(3, a, b, c)
        OMX_VISIT_IF_COUNT_IS(4, a, b, c, d)
        OMX_VISIT_IF_COUNT_IS(5, a, b, c, d, e)
        OMX_VISIT_IF_COUNT_IS(6, a, b, c, d, e, f)
        OMX_VISIT_IF_COUNT_IS(7, a, b, c, d, e, f, g)
        OMX_VISIT_IF_COUNT_IS(8, a, b, c, d, e, f, g, h)
        OMX_VISIT_IF_COUNT_IS(9, a, b, c, d, e, f, g, h, i)
        OMX_VISIT_IF_COUNT_IS(10, a, b, c, d, e, f, g, h, i, j)
        OMX_VISIT_IF_COUNT_IS(11, a, b, c, d, e, f, g, h, i, j, k)
        OMX_VISIT_IF_COUNT_IS(12, a, b, c, d, e, f, g, h, i, j, k, l)
        OMX_VISIT_IF_COUNT_IS(13, a, b, c, d, e, f, g, h, i, j, k, l, m)
        OMX_VISIT_IF_COUNT_IS(14, a, b, c, d, e, f, g, h, i, j, k, l, m, n)
        OMX_VISIT_IF_COUNT_IS(15, a, b, c, d, e, f, g, h, i, j, k, l, m, n, o)
        OMX_VISIT_IF_COUNT_IS(16, a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p)
    }
}

#undef OMX_VISIT_IF_COUNT_IS

}  // namespace omx::codec
