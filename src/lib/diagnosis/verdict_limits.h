/* The verdict and `chronos check` are critical if more schedules than this are unhealthy. */
#pragma once

#define VERDICT_UNHEALTHY_MAX 1000U
