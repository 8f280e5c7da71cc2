/* See old_glibc.c. The linker calls these functions in place of those of glibc. */
#pragma once

#include <stdint.h>

struct dl_find_object;

/* Returns a random number from the kernel. */
uint32_t old_glibc_arc4random(void) __asm__("__wrap_arc4random");

/* Finds the unwind table of the loaded object that contains @address, for C++ exceptions. Returns
 * 0, or -1 if there is no such object. Unlike glibc, it does not set dlfo_link_map. */
int old_glibc_find_object(void *address,
                          struct dl_find_object *ret) __asm__("__wrap__dl_find_object");
