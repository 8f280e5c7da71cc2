/* The verdict that is derived from a cluster status: its severity, and its causes in order. */
#include "lib/diagnosis/verdict.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static Chronos__V1__GetClusterStatusResponse status;
static Chronos__V1__WorkerCounts counts;
static Chronos__V1__Alarm alarms[3], *alarm_list[ARRAY_LEN(alarms)];
static struct verdict verdict;

/* Describes a healthy cluster with one worker. */
static int set_up(_unused_ void **state) {
    chronos__v1__get_cluster_status_response__init(&status);
    chronos__v1__worker_counts__init(&counts);
    counts.alive = 1;
    status.leader_id = 1;
    status.worker_counts = &counts;
    status.active_alarms = alarm_list;
    return 0;
}

static void raise_alarm(const char *name, Chronos__V1__Severity severity) {
    const size_t i = status.n_active_alarms++;

    ASSERT(i < ARRAY_LEN(alarms));
    chronos__v1__alarm__init(&alarms[i]);
    alarms[i].name = (char *) (uintptr_t) name;
    alarms[i].severity = severity;
    alarm_list[i] = &alarms[i];
}

/* Checks the verdict on the status. @causes has "NAME=COUNT " for each cause. */
static void expect(Chronos__V1__Severity severity, const char *causes) {
    char text[256] = "";

    verdict_attach(&verdict, &status);
    for (size_t i = 0; i < status.verdict->n_causes; i++)
        (void) snprintf(text + strlen(text), sizeof(text) - strlen(text), "%s=%" PRIu64 " ",
                        status.verdict->causes[i]->name, status.verdict->causes[i]->count);
    assert_string_equal(text, causes);
    assert_int_equal(status.verdict->severity, severity);
}

static void test_worst_cause_decides(_unused_ void **state) {
    expect(SEVERITY(INFO), "");
    status.work_paused = true;
    expect(SEVERITY(WARNING), "work_paused=1 ");
    raise_alarm("disk_full", SEVERITY(CRITICAL));
    raise_alarm("dead", SEVERITY(WARNING));
    expect(SEVERITY(CRITICAL), "disk_full=1 work_paused=1 dead=1 ");
}

static void test_problems_of_one_kind_are_counted(_unused_ void **state) {
    raise_alarm("dead", SEVERITY(WARNING));
    raise_alarm("scrub", SEVERITY(WARNING));
    raise_alarm("dead", SEVERITY(WARNING));
    expect(SEVERITY(WARNING), "dead=2 scrub=1 ");
}

static void test_workers(_unused_ void **state) {
    counts.alive = 0;
    expect(SEVERITY(CRITICAL), "no_live_worker=1 ");
    status.scaling = true;
    expect(SEVERITY(INFO), "");
}

static void test_no_leader_is_the_only_cause(_unused_ void **state) {
    status.leader_id = 0;
    status.work_paused = true;
    counts.alive = 0;
    raise_alarm("dead", SEVERITY(WARNING));
    expect(SEVERITY(CRITICAL), "no_leader=1 ");
}

static void test_stalls_are_first_of_their_severity(_unused_ void **state) {
    counts.alive = 0;
    raise_alarm("worker_lost", SEVERITY(WARNING));
    raise_alarm("disk_stalled", SEVERITY(WARNING));
    raise_alarm("commit_stalled", SEVERITY(CRITICAL));
    expect(SEVERITY(CRITICAL), "commit_stalled=1 no_live_worker=1 disk_stalled=1 worker_lost=1 ");
}

static void test_no_leader_names_stalled_disks(_unused_ void **state) {
    status.leader_id = 0;
    raise_alarm("disk_stalled", SEVERITY(WARNING));
    raise_alarm("scrub", SEVERITY(WARNING));
    raise_alarm("disk_stalled", SEVERITY(WARNING));
    for (size_t i = 0; i < ARRAY_LEN(alarms); i++)
        alarms[i].node_id = i + 1;
    expect(SEVERITY(CRITICAL), "no_leader=1 disk_stalled=2 ");
    assert_string_equal(status.verdict->causes[0]->text,
                        "no leader: node 1 has a stalled disk, node 3 has a stalled disk, and "
                        "nothing can start or change until a quorum of nodes can write");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_worst_cause_decides, set_up),
        cmocka_unit_test_setup(test_problems_of_one_kind_are_counted, set_up),
        cmocka_unit_test_setup(test_workers, set_up),
        cmocka_unit_test_setup(test_stalls_are_first_of_their_severity, set_up),
        cmocka_unit_test_setup(test_no_leader_names_stalled_disks, set_up),
        cmocka_unit_test_setup(test_no_leader_is_the_only_cause, set_up)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
