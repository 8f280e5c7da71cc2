/* Any bytes through gRPC's encodings: views stay inside the input, and what is accepted reads back.
 */
#include "fuzz.h"

#include "base/utf8.h"
#include "net/rpc/rpc_wire.h"

#include <string.h>

static void check_message(struct slice in) {
    struct slice m;
    size_t claimed = 0;

    while (rpc_wire_message(in, 1 << 16, &m, &claimed) == 0) {
        ASSERT(m.len == claimed && m.data >= in.data && m.data + m.len <= in.data + in.len);
        in = slice_of(m.data + m.len, in.len - RPC_WIRE_PREFIX_BYTES - m.len);
    }
}

static void check_text(struct slice in) {
    struct buf b = {.max = 3 * in.len + 1};
    char *text = malloc(in.len + 1), *again = malloc(3 * in.len + 1);

    ASSERT(text && again);
    rpc_wire_decode_message(in, text);
    ASSERT(rpc_wire_encode_message(&b, text) == 0);
    rpc_wire_decode_message(slice_of(b.data, b.len), again);
    utf8_repair(text, strlen(text));
    ASSERT(strcmp(text, again) == 0);
    buf_done(&b);
    free(text);
    free(again);
}

static void check_pairs(struct slice in) {
    struct buf b = {.max = 4096};
    struct rpc_metadata md;
    size_t pos = 0, added = 0, found = 0;

    while (in.len > 0) {
        struct slice key = fuzz_bytes(&in, fuzz_u8(&in)), value = fuzz_bytes(&in, fuzz_u8(&in));

        added += rpc_wire_add_pair(&b, key, value) == 0;
    }
    while (rpc_wire_next_pair(&b, &pos, &md))
        found++;
    ASSERT(found == added && pos == b.len);
    buf_done(&b);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct slice in = slice_of(data, size);
    uint64_t ns = 0;

    if (size == 0)
        return 0;
    check_message(in);
    check_text(in);
    check_pairs(in);
    if (rpc_wire_parse_timeout(in, &ns) == 0)
        ASSERT(in.len >= 2 && in.len <= 9);
    return 0;
}
