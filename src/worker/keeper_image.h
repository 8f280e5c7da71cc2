/* The keeper executable, embedded at build time so that `chronos` remains a single file. */
#pragma once

extern const unsigned char keeper_image[], keeper_image_end[];
