#include <doctest/doctest.h>

#include <cmath>

#include "protocol/base/json.h"

using namespace omx;

TEST_CASE("json: any bytes become valid text") {
    CHECK(Json("é\"\\/\x01\x7f\xff\xc2\x9b").line() == R"("é\"\\/\u0001\u007f???")");
    CHECK(Json::object({{"\xff", std::string(1, '\0')}}).line() == R"({"?": "\u0000"})");
}

TEST_CASE("json: numbers keep their types") {
    CHECK(Json::rounded(0.104, 2).line() == "0.1");
    CHECK(Json::rounded(1, 2).line() == "1.0");
    CHECK(Json::rounded(1.6).line() == "2");
    CHECK(Json::rounded(NAN).line() == "null");
    CHECK(Json(UINT64_MAX).line() == "9223372036854775807");
}

TEST_CASE("json: each row has a line, with its fields in order") {
    CHECK(Json::array().lines() == "[\n]\n");
    CHECK(Json::parse(R"({"rows":[{"z":1,"a":[{}]},{"z":true}],"ids":[1,2]})").lines() == R"({
  "rows": [
    {"z": 1, "a": [{}]},
    {"z": true}
  ],
  "ids": [1, 2]
}
)");
}
