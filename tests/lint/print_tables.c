/* Prints the tables of settings and metrics for tools/generate/reference.py, one row per line with
 * tabs between the columns. */
#include "base/units.h"
#include "common/config/config_internal.h"
#include "server/api/metrics/metrics.h"

#include <inttypes.h>
#include <stdio.h>

static void print_bound(const struct arg_option *o, uint64_t value) {
    char text[UNITS_TEXT_BYTES_MAX];

    if (o->kind == ARG_DURATION && value > 0)
        printf("%s\t", units_print_duration(value, text));
    else if (o->kind == ARG_SIZE && value > 0)
        printf("%s\t", units_print_size(value, text));
    else
        printf("%" PRIu64 "\t", value);
}

static void print_setting(const struct arg_option *o, const char *table) {
    const char *value = args_takes_no_value(o) ? "true|false" : o->value_name;

    printf("%s\t%s\t%s\t", table, o->name, o->def ? o->def : "");
    print_bound(o, o->min);
    print_bound(o, o->max);
    for (size_t i = 0; o->choices && o->choices[i]; i++)
        printf("%s%s", i > 0 ? "|" : "", o->choices[i]);
    printf("%s\t%s\n", o->choices ? "" : value, o->help);
}

int main(void) {
    static const char *const kinds[] = {
        [METRIC_NODE] = "node", [METRIC_COUNTED] = "counted", [METRIC_LEADER] = "leader"};

    for (size_t i = 0; i < config_options_count; i++)
        if (config_options[i].help)
            print_setting(&config_options[i], i < config_settings_count ? "setting" : "flag");
    for (const struct metric *m = metrics_table; m < metrics_table + metrics_table_count; m++)
        printf("metric\t%s\t%s\t%s\t%s\t%s\n", m->name, m->labels, m->type, kinds[m->kind],
               m->help);
    return fflush(stdout) == 0 ? 0 : 1;
}
