/* Writes the entries of the golden state at feature level 10.
 *
 * Each stored field of level 10 is set in at least one record when the level's last entry is
 * applied. */
#include "golden/state_steps.h"

void write_level_10(struct writer *w) {
    put_ok(w, "set_node_knows_10", cmd_set_node(1, 0xd1, "", "", 10, w->now_ms));
    put_ok(w, "set_other_node_knows_10", cmd_set_node(3, 0xd3, "", "", 10, w->now_ms));
    put_ok(w, "set_feature_level_10", cmd_set_feature_level(10, w->now_ms));
    put_ok(w, "drain_without_timeout", cmd_drain(1, "", true, -1, w->now_ms));
    put_ok(w, "submit_script_without_limit",
           cmd_submit("\x12\x03"
                      "a\nb\xc8\x13\x01",
                      "", "", 1, w->now_ms));
    w->now_ms -= 1000;
    put_ok(w, "step_clock_back_at_10", cmd_step_clock(-1000, w->now_ms));
    write_level_10_approvals(w);
}
