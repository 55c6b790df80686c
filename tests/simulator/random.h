// Random numbers that depend on the seed alone. The standard distributions differ between libraries.
#pragma once
#include <cmath>
#include <random>

namespace omx::sim {

class Random {
public:
    explicit Random(uint64_t seed) : engine_(seed) {}

    uint64_t bits() { return engine_(); }
    size_t below(size_t limit) { return bits() % limit; }
    double uniform(double least = 0, double most = 1) {
        return least + (most - least) * static_cast<double>(bits() >> 11) * 0x1p-53;
    }
    bool chance(double probability) { return uniform() < probability; }
    double exponential(double mean) { return -mean * std::log(1 - uniform()); }

private:
    std::mt19937_64 engine_;
};

}  // namespace omx::sim
