#include "server/api/http/dashboard_files.h"

/* Embeds a file. A padding byte follows it, so that its end never has the same address as the start
 * of the next file, even if it is empty. */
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
