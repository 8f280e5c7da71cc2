/* The seed of the property tests. */
#pragma once

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* Prints and returns the value of CHRONOS_SEED. The default is a constant, so that every run of a
 * test gives the same result. */
static inline uint64_t test_seed(void) {
    const char *text = getenv("CHRONOS_SEED");
    uint64_t seed = text ? strtoull(text, NULL, 10) : 1;

    printf("CHRONOS_SEED=%" PRIu64 "\n", seed);
    return seed;
}
