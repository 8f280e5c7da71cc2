/* The gzip-compressed dashboard files that web/build.sh produces. They are empty if the program was
 * built without the dashboard. The data is constant and static. */
#pragma once

#include <stdint.h>

extern const uint8_t dashboard_html[], dashboard_html_end[];
extern const uint8_t dashboard_js[], dashboard_js_end[];
extern const uint8_t dashboard_css[], dashboard_css_end[];
extern const uint8_t dashboard_icon[], dashboard_icon_end[];
