/* Replaces the two functions that GCC 12's static runtime takes from releases of glibc after 2.34,
 * so that the program also starts with 2.34 (ADR-0087). cmake/rocksdb.cmake redirects the calls to
 * this file. Thread: any. */
#include "main/old_glibc.h"

#include "base/defs.h"

#include <errno.h>
#include <link.h>
#include <sys/random.h>

uint32_t old_glibc_arc4random(void) {
    uint32_t value;

    while (getrandom(&value, sizeof(value), 0) != (ssize_t) sizeof(value))
        ASSERT(errno == EINTR);
    return value;
}

#if __GLIBC_PREREQ(2, 35)

struct search {
    uintptr_t address;
    struct dl_find_object *found;
};

/* Returns 1, and fills in the result, if a segment of this object contains the address. */
static int visit_object(struct dl_phdr_info *object, size_t size, void *arg) {
    const struct search *search = arg;
    uintptr_t start = UINTPTR_MAX, end = 0, frames = 0;
    bool contains = false;

    (void) size;
    for (size_t i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &object->dlpi_phdr[i];
        const uintptr_t at = object->dlpi_addr + segment->p_vaddr;

        if (segment->p_type == PT_GNU_EH_FRAME)
            frames = at;
        if (segment->p_type != PT_LOAD)
            continue;
        start = MIN(start, at);
        end = MAX(end, at + segment->p_memsz);
        contains |= search->address - at < segment->p_memsz;
    }
    if (contains)
        *search->found = (struct dl_find_object){.dlfo_map_start = (void *) start,
                                                 .dlfo_map_end = (void *) end,
                                                 .dlfo_eh_frame = (void *) frames};
    return contains;
}

int old_glibc_find_object(void *address, struct dl_find_object *ret) {
    struct search search = {.address = (uintptr_t) address, .found = ret};

    return dl_iterate_phdr(visit_object, &search) ? 0 : -1;
}

#endif
