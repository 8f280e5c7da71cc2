/* The files of the dashboard as web/build.sh made them, gzip. Empty: the program was built without
 * them. Constant; lives as long as the program. */
#pragma once

#include <stdint.h>

extern const uint8_t dashboard_html[], dashboard_html_end[];
extern const uint8_t dashboard_js[], dashboard_js_end[];
extern const uint8_t dashboard_css[], dashboard_css_end[];
extern const uint8_t dashboard_icon[], dashboard_icon_end[];
