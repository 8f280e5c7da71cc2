/* See lib/yaml/yaml_escape.h. */
#include "lib/yaml/yaml_escape.h"

#include "base/utf8.h"

#include <stdint.h>
#include <stdio.h>

/* Returns true for the non-ASCII characters that a YAML reader treats as a line break, as a byte
 * order mark or as unprintable, and for those that reorder text on a terminal. */
static bool needs_escape(uint32_t code) {
    return (code >= 0x80 && utf8_is_control(code)) || code == 0xfeff || code == 0xfffe ||
           code == 0xffff;
}

size_t yaml_escape(const char *s, size_t len, char out[YAML_ESCAPE_BYTES]) {
    const uint8_t *p = (const uint8_t *) s;
    uint32_t code = 0;
    size_t n;

    ASSERT(len > 0);
    n = utf8_decode(p, len, &code);
    if (needs_escape(code))
        (void) snprintf(out, YAML_ESCAPE_BYTES, "\\u%04x", code & 0xffffU);
    else if (p[0] == '"' || p[0] == '\\')
        (void) snprintf(out, YAML_ESCAPE_BYTES, "\\%c", p[0]);
    else if (p[0] == '\n')
        (void) snprintf(out, YAML_ESCAPE_BYTES, "\\n");
    else if (p[0] == '\t')
        (void) snprintf(out, YAML_ESCAPE_BYTES, "\\t");
    else if (p[0] < 0x20 || p[0] == 0x7f)
        (void) snprintf(out, YAML_ESCAPE_BYTES, "\\x%02x", p[0]);
    else
        (void) snprintf(out, YAML_ESCAPE_BYTES, "%c", p[0]);
    return needs_escape(code) ? n : 1;
}
