#include "server/api/schedules/schedule_page.h"

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/hex.h"

#include <string.h>

#define VERSION 2 /* 1 is page_token.h's: neither takes the other's */
#define HEAD_BYTES 9
#define RAW_BYTES_MAX (HEAD_BYTES + SCHEDULE_PAGE_NAME_BYTES_MAX + 4)

void schedule_page_format(const struct schedule_page *p, char ret[SCHEDULE_PAGE_TEXT_BYTES]) {
    size_t len = strlen(p->name), n = HEAD_BYTES + len;
    uint8_t raw[RAW_BYTES_MAX];

    ASSERT(len > 0 && len <= SCHEDULE_PAGE_NAME_BYTES_MAX);
    raw[0] = VERSION;
    put_le64(raw + 1, p->filter_hash);
    memcpy(raw + HEAD_BYTES, p->name, len);
    put_le32(raw + n, crc32c(raw, n));
    (void) hex_encode(raw, n + 4, ret);
}

int schedule_page_parse(const char *text, struct schedule_page *ret) {
    size_t n = strnlen(text, SCHEDULE_PAGE_TEXT_BYTES);
    uint8_t raw[RAW_BYTES_MAX];

    if (n >= SCHEDULE_PAGE_TEXT_BYTES || n / 2 < HEAD_BYTES + 1 + 4 ||
        !hex_decode(text, n / 2, raw))
        return SCHEDULE_PAGE_BAD;
    n = n / 2 - 4;
    if (raw[0] != VERSION || get_le32(raw + n) != crc32c(raw, n) ||
        memchr(raw + HEAD_BYTES, 0, n - HEAD_BYTES))
        return SCHEDULE_PAGE_BAD;
    *ret = (struct schedule_page){.filter_hash = get_le64(raw + 1)};
    memcpy(ret->name, raw + HEAD_BYTES, n - HEAD_BYTES);
    return 0;
}
