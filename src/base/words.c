#include "base/words.h"

#include <string.h>

bool words_have(const char *list, char between, const char *word, size_t len) {
    const char ends[] = {between, '\0'};

    ASSERT(list && word);
    ASSERT(between != '\0');
    while (*list) {
        size_t n = strcspn(list, ends);

        if (n == len && memcmp(list, word, n) == 0)
            return true;
        list += n + (list[n] == between);
    }
    return false;
}

const char *words_plain(const char *text, char *out, size_t room) {
    size_t n = 0;

    ASSERT(room > 0);
    for (; n < room - 1 && text[n]; n++) {
        unsigned char c = (unsigned char) text[n];

        out[n] = c < 0x20 || c > 0x7e || c == '"' ? '?' : text[n];
    }
    out[n] = '\0';
    return out;
}

char *words_without_colours(char *text) {
    char *to = text;

    for (const char *from = text; *from != '\0';) {
        const size_t end =
            from[0] == '\033' && from[1] == '[' ? 2 + strspn(from + 2, "0123456789;:") : 0;

        if (end > 0 && (from[end] == 'm' || from[end] == 'K'))
            from += end + 1;
        else
            *to++ = *from++;
    }
    *to = '\0';
    return text;
}

const char *words_summary(const char *line) {
    const char *rest = line + strspn(line, " \t]}");

    if (rest[0] == '\0' || strncmp(rest, "</", 2) == 0 || strncasecmp(rest, "<html", 5) == 0 ||
        strncasecmp(rest, "<!doctype", 9) == 0)
        return "";
    return line;
}

bool words_value(const char *list, const char *prefix, char *out, size_t room) {
    for (const char *p = list; p; p = strchr(p, ' ') ? strchr(p, ' ') + 1 : NULL) {
        if (strncmp(p, prefix, strlen(prefix)) == 0) {
            const size_t len = MIN(strcspn(p, " ") - strlen(prefix), room - 1);

            *(char *) mempcpy(out, p + strlen(prefix), len) = '\0';
            return len > 0;
        }
    }
    return false;
}
