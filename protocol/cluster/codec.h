// The codec has moved.
#pragma once
#include "protocol/wire/codec.h"
