/* Encodes the secrets of an assignment for the keeper. See worker/keeper/secrets.h. */
#include "worker/process/launch.h"

#include "worker/keeper/secrets.h"

#include <errno.h>
#include <string.h>

struct encoder {
    const Chronos__V1__Assignment *assignment;
    struct arena *arena;
    struct buf list;
    struct errtext *err;
};

static int put(struct encoder *e, enum secrets_kind kind, const char *name, struct slice value) {
    const struct secrets_head h = {
        .kind = kind, .name_bytes = (uint32_t) strlen(name), .value_bytes = (uint32_t) value.len};
    int r = buf_append(&e->list, &h, sizeof(h));

    if (r == 0)
        r = buf_append(&e->list, name, h.name_bytes + 1);
    if (r == 0 && value.len > 0)
        r = buf_append(&e->list, value.data, value.len);
    return r != 0 ? r : buf_append(&e->list, "", 1);
}

static int put_variable(struct encoder *e, const char *name, struct slice value) {
    const char *text =
        arena_printf(e->arena, "%s=%.*s", name, (int) value.len, (const char *) value.data);

    return text ? put(e, SECRETS_VARIABLE, "", slice_of_text(text)) : -ENOMEM;
}

/* Finds the value of the secret @name for @variable, which also becomes a file name. */
static int find(struct encoder *e, const char *variable, const char *name, struct slice *ret) {
    if (variable[0] == '\0' || strpbrk(variable, "=/.") || strncmp(variable, "CHRONOS_", 8) == 0)
        errtext_set(e->err, "the variable for the secret %.128s has an invalid name", name);
    else if (!attempt_secret(e->assignment, name, ret))
        errtext_set(e->err, "the secret %.128s was not delivered to the worker", name);
    else
        return 0;
    return LAUNCH_E_INVALID;
}

static int put_variables(struct encoder *e) {
    const Chronos__V1__JobSpec *spec = e->assignment->spec;
    struct slice value;
    int r = 0;

    for (size_t i = 0; r == 0 && i < spec->n_secrets; i++) {
        r = find(e, spec->secrets[i]->key, spec->secrets[i]->value, &value);
        if (r == 0 && memchr(value.data, 0, value.len)) {
            errtext_set(e->err,
                        "the secret %.128s contains a NUL byte, which a variable cannot hold; "
                        "use --secret-file",
                        spec->secrets[i]->value);
            r = LAUNCH_E_INVALID;
        }
        if (r == 0)
            r = put_variable(e, spec->secrets[i]->key, value);
    }
    return r;
}

static int put_files(struct encoder *e, const char *directory) {
    const Chronos__V1__JobSpec *spec = e->assignment->spec;
    const bool contained = spec->container;
    struct slice value;
    int r = spec->n_secret_files > 0 ? put(e, SECRETS_DIRECTORY, directory, slice_of("", 0)) : 0;

    for (size_t i = 0; r == 0 && i < spec->n_secret_files; i++) {
        const char *variable = spec->secret_files[i]->key;
        const char *path = arena_printf(
            e->arena, "%s/%s", contained ? SECRETS_CONTAINER_DIRECTORY : directory, variable);

        r = path ? find(e, variable, spec->secret_files[i]->value, &value) : -ENOMEM;
        if (r == 0)
            r = put(e, contained ? SECRETS_CONTAINER_FILE : SECRETS_FILE, variable, value);
        if (r == 0)
            r = put_variable(e, variable, slice_of_text(path));
    }
    return r;
}

int launch_set_secrets(struct launch *l, const struct launch_base *base, const struct ref *ref,
                       const Chronos__V1__Assignment *a, struct errtext *reterr) {
    struct encoder e = {.assignment = a, .arena = &l->arena, .err = reterr};
    char name[REF_NAME_BYTES_MAX];
    int r;

    if (a->spec->n_secrets + a->spec->n_secret_files == 0)
        return 0;
    ref_name(ref, name);
    l->secrets_path =
        arena_printf(&l->arena, "%s/%s" SECRETS_DIRECTORY_SUFFIX, base->work_path, name);
    buf_init(&e.list, LAUNCH_BYTES_MAX / 4);
    r = l->secrets_path ? put_variables(&e) : -ENOMEM;
    if (r == 0)
        r = put_files(&e, l->secrets_path);
    for (size_t i = 0; r == 0 && i < a->n_secrets; i++)
        r = put(&e, SECRETS_MASK, "",
                slice_of(a->secrets[i]->value.data, a->secrets[i]->value.len));
    if (r == 0) {
        l->secrets = slice_of(arena_memdup(&l->arena, e.list.data, e.list.len), e.list.len);
        r = l->secrets.data ? 0 : -ENOMEM;
    }
    buf_done(&e.list);
    if (r != ERR_LIMIT)
        return r;
    return errtext_fail(reterr, LAUNCH_E_INVALID,
                        "the job's secret variables and files are too large; use fewer of them");
}
