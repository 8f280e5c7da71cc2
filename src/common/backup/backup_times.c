#include "common/backup/backup_times.h"

#define AHEAD_S 60

static int64_t next(const struct backup_times *t, int64_t after) {
    return cron_next(&t->cron, t->utc, CRON_DST_ONCE, after, NULL);
}

int backup_times_init(struct backup_times *t, const char *text, struct errtext *reterr) {
    struct cron c;
    int rc;

    *t = (struct backup_times){0};
    rc = cron_parse(text, "backup", /* and_days= */ false, &c, reterr);
    if (rc != 0)
        return ERR_CONFIG;
    t->cron = c.times;
    rc = tz_parse(slice_of(NULL, 0), &t->utc, reterr);
    if (rc < 0)
        return rc;
    if (c.times.kind == CRON_AT || c.times.kind == CRON_MANUAL) {
        errtext_set(
            reterr,
            "\"%.128s\" is not a recurring schedule; use one such as @every 6h or 0 3 * * *", text);
        backup_times_done(t);
        return ERR_CONFIG;
    }
    return 0;
}

void backup_times_done(struct backup_times *t) {
    t->utc = tz_free(t->utc);
}

bool backup_times_due(const struct backup_times *t, int64_t last_s, int64_t now_s) {
    return last_s > now_s + AHEAD_S || next(t, last_s) <= now_s;
}

int64_t backup_times_overdue(const struct backup_times *t, int64_t last_s) {
    int64_t first = next(t, last_s), second = first < CRON_NEVER ? next(t, first) : CRON_NEVER;

    if (second == CRON_NEVER)
        return CRON_NEVER; /* the schedule does not fire twice more */
    return MAX(second, last_s + 2 * (second - first));
}
