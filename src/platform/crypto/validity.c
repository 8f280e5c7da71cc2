#include "platform/crypto/validity.h"

#include "base/hex.h"

#include <openssl/x509.h>
#include <stdio.h>
#include <time.h>

#define SERIAL_BYTES_MAX 20 /* RFC 5280, 4.1.2.2 */

static struct wall wall_of(const ASN1_TIME *t) {
    struct tm tm;

    return (struct wall){ASN1_TIME_to_tm(t, &tm) == 1 ? timegm(&tm) * 1000 : 0};
}

struct validity validity_of(const X509 *x) {
    struct validity v = {0};

    if (!x)
        return v;
    v.begins = wall_of(X509_get0_notBefore(x));
    v.ends = wall_of(X509_get0_notAfter(x));
    (void) X509_NAME_get_text_by_NID(X509_get_subject_name(x), NID_commonName, v.name,
                                     sizeof(v.name));
    if (v.name[0] == '\0') {
        const ASN1_INTEGER *serial = X509_get0_serialNumber(x);
        char digits[2 * SERIAL_BYTES_MAX + 1];

        (void) snprintf(v.name, sizeof(v.name), "with serial number %s",
                        hex_encode(ASN1_STRING_get0_data(serial),
                                   (size_t) MIN(ASN1_STRING_length(serial), SERIAL_BYTES_MAX),
                                   digits));
    }
    for (char *p = v.name; *p; p++)
        if (*p < ' ' || *p > '~')
            *p = '?';
    return v;
}

void validity_keep_first(struct validity *io, struct validity other) {
    if (other.ends.ms != 0 && (io->ends.ms == 0 || other.ends.ms < io->ends.ms))
        *io = other;
}

const char *validity_describe(const struct validity *v, struct wall now,
                              char out[VALIDITY_TEXT_BYTES]) {
    const time_t ends = (time_t) (v->ends.ms / 1000);
    struct tm tm = {0};

    (void) gmtime_r(&ends, &tm);
    (void) strftime(out, VALIDITY_TEXT_BYTES, "expires at %Y-%m-%d %H:%M:%S UTC", &tm);
    if (now.ms >= v->ends.ms)
        out[sizeof("expire") - 1] = 'd';
    return out;
}
