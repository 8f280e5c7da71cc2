#include "lib/schema/labels.h"

#include "chronos/generated/label_functions.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

const char *labels_fill(const char *text, const char *value, char *out, size_t bytes) {
    const char *gap = strstr(text, "{}");

    if (gap)
        (void) snprintf(out, bytes, "%.*s%s%s", (int) (gap - text), text, value, gap + 2);
    else
        (void) snprintf(out, bytes, "%s", text);
    return out;
}

static const char *fill_number(const char *text, Chronos__V1__FailureReason reason,
                               int32_t exit_code, int32_t term_signal, char *out, size_t bytes) {
    char number[16];

    (void) snprintf(number, sizeof(number), "%" PRId32,
                    reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_SIGNAL ? term_signal
                                                                                 : exit_code);
    return labels_fill(text, number, out, bytes);
}

const char *failure_label(Chronos__V1__FailureReason reason, int32_t exit_code, int32_t term_signal,
                          char *out, size_t bytes) {
    return fill_number(failure_reason_label(reason), reason, exit_code, term_signal, out, bytes);
}

const char *failure_because(Chronos__V1__FailureReason reason, int32_t exit_code,
                            int32_t term_signal, char *out, size_t bytes) {
    return fill_number(failure_reason_because(reason), reason, exit_code, term_signal, out, bytes);
}
