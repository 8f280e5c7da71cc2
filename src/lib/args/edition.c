#include "lib/args/edition.h"

#include <string.h>

int edition_check(const char *text, struct errtext *reterr) {
    if (text[0] == '\0' || (text[0] == '0' + EDITION && text[1] == '\0'))
        return 0;
    if (strcmp(text, "1") == 0)
        return errtext_fail(reterr, 1,
                            "edition 1 no longer exists; follow \"Before you upgrade\" in the "
                            "changelog of release 0.10.0, and then remove the edition");
    return errtext_fail(reterr, 1, "\"%.32s\" is not a valid edition; remove it", text);
}
