#include "server/api/page_token.h"

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/hex.h"

#define PAGE_TOKEN_VERSION 1
#define CRC_OFFSET (PAGE_TOKEN_RAW_BYTES - 4)

void page_token_format(const struct page_token *t, char ret[PAGE_TOKEN_TEXT_BYTES]) {
    uint8_t raw[PAGE_TOKEN_RAW_BYTES];

    ASSERT(t->next_seq > 0);
    raw[0] = PAGE_TOKEN_VERSION;
    raw[1] = t->ascending ? 1 : 0;
    put_le64(raw + 2, t->next_seq);
    put_le64(raw + 10, t->filter_hash);
    put_le64(raw + 18, t->first_index);
    put_le32(raw + CRC_OFFSET, crc32c(raw, CRC_OFFSET));
    (void) hex_encode(raw, sizeof(raw), ret);
}

int page_token_parse(const char *text, struct page_token *ret) {
    uint8_t raw[PAGE_TOKEN_RAW_BYTES];

    if (!hex_decode(text, sizeof(raw), raw))
        return PAGE_TOKEN_BAD;
    if (get_le32(raw + CRC_OFFSET) != crc32c(raw, CRC_OFFSET))
        return PAGE_TOKEN_BAD;
    if (raw[0] != PAGE_TOKEN_VERSION || raw[1] > 1 || get_le64(raw + 2) == 0)
        return PAGE_TOKEN_BAD;
    *ret = (struct page_token){
        .ascending = raw[1] == 1,
        .next_seq = get_le64(raw + 2),
        .filter_hash = get_le64(raw + 10),
        .first_index = get_le64(raw + 18),
    };
    return 0;
}
