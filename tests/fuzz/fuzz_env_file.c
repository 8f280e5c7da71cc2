/* Fuzzes the reader of files of variables (worker/keeper/env_file.h): what is read are names that
 * may be set, each with a value, inside the memory that the reader owns. What is refused names its
 * line.
 */
#include "fuzz.h"

#include "worker/keeper/env_file.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct errtext why = {0};
    struct env_file f;
    int rc = env_file_parse((const char *) data, size, &f, &why);
    const char *var = f.memory;

    if (rc != 0) {
        ASSERT(strncmp(why.s, "line ", 5) == 0);
        ASSERT(!f.memory);
        return 0;
    }
    for (size_t i = 0; i < f.count; i++, var += strlen(var) + 1) {
        const char *equals = strchr(var, '=');

        ASSERT(var >= f.memory && var + strlen(var) < f.memory + f.memory_bytes);
        ASSERT(equals && equals > var);
        ASSERT(strncmp(var, "CHRONOS_", 8) != 0);
    }
    env_file_done(&f);
    return 0;
}
