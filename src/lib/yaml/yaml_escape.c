/* See lib/yaml/yaml_escape.h. */
#include "lib/yaml/yaml_escape.h"

#include <stdint.h>
#include <stdio.h>

/* How many bytes at @p are a character beyond ASCII that a reader takes for a break, a mark or
 * nothing printable (U+0080 to U+009F, U+2028, U+2029, U+FEFF, U+FFFE, U+FFFF), with its code;
 * 0 = none. */
static size_t odd_character(const uint8_t *p, size_t len, unsigned *ret_code) {
    if (len >= 2 && p[0] == 0xc2 && p[1] < 0xa0)
        return *ret_code = p[1], 2;
    if (len >= 3 && p[0] == 0xe2 && p[1] == 0x80 && (p[2] == 0xa8 || p[2] == 0xa9))
        return *ret_code = 0x2000U + (p[2] & 0x3fU), 3;
    if (len >= 3 && p[0] == 0xef && p[1] == 0xbb && p[2] == 0xbf)
        return *ret_code = 0xfeff, 3;
    if (len >= 3 && p[0] == 0xef && p[1] == 0xbf && p[2] >= 0xbe)
        return *ret_code = 0xff00U + 0x40U + p[2], 3;
    return 0;
}

size_t yaml_escape(const char *s, size_t len, char out[YAML_ESCAPE_BYTES]) {
    const uint8_t *p = (const uint8_t *) s;
    unsigned code = 0;
    size_t odd;

    ASSERT(len > 0);
    odd = odd_character(p, len, &code);
    if (odd > 0)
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
    return odd > 0 ? odd : 1;
}
