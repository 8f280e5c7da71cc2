/* The keeper executable, embedded at build time so that `chronos` remains a single file. */
#pragma once

#include <stddef.h>
#include <stdint.h>

extern const unsigned char keeper_image[], keeper_image_end[];

static inline size_t keeper_image_bytes(void) {
    return (uintptr_t) keeper_image_end - (uintptr_t) keeper_image;
}
