#include "server/api/http/dashboard_files.h"

/* A byte behind each: the next one's first byte must not be this one's end, also when this one is
 * empty. */
#define FILE_OF(symbol, name)                                                                      \
    __asm__(                                                                                       \
        ".section .rodata\n"                                                                       \
        ".global " #symbol "\n" #symbol                                                            \
        ":\n"                                                                                      \
        ".incbin \"" DASHBOARD_DIRECTORY "/" name                                                  \
        "\"\n"                                                                                     \
        ".global " #symbol "_end\n" #symbol                                                        \
        "_end:\n"                                                                                  \
        ".byte 0\n"                                                                                \
        ".previous\n")

FILE_OF(dashboard_html, "index.html.gz");
FILE_OF(dashboard_js, "app.js.gz");
FILE_OF(dashboard_css, "app.css.gz");
FILE_OF(dashboard_icon, "icon.svg.gz");
