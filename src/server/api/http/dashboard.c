/* Serves the dashboard: four files that are compressed at build time (web/build.js) and embedded in
 * the program. The dashboard fetches its data through the API like any other client, so the files
 * themselves need no authentication.
 *
 * Thread: the event loop. */
#include "server/api/http/pages.h"

#include "net/rpc/gzip.h"
#include "server/api/http/dashboard_files.h"

#include <stdio.h>
#include <string.h>
#include <xxhash.h>

#define FILE_BYTES_MAX (4UL << 20) /* uncompressed */

/* The Content Security Policy. The page may load only its own script and style, and connect only to
 * its own node, so injected markup can neither run code nor send data. The page cannot be
 * framed. */
#define POLICY                                                                                     \
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "                \
    "img-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

struct file {
    const char *path;
    const char *type;
    const uint8_t *data; /* gzip */
    const uint8_t *end;
};

static const struct file files[] = {
    {"/", "text/html; charset=utf-8", dashboard_html, dashboard_html_end},
    {"/pages/app.js", "text/javascript; charset=utf-8", dashboard_js, dashboard_js_end},
    {"/pages/app.css", "text/css; charset=utf-8", dashboard_css, dashboard_css_end},
    {"/pages/icon.svg", "image/svg+xml", dashboard_icon, dashboard_icon_end},
};

/* Returns the decompressed contents of a file, or NULL if out of memory. */
static struct bytes *decompress(struct slice packed) {
    struct gzip_reader *reader = gzip_reader_new();
    int r = reader ? GZIP_MORE : -ENOMEM;
    struct bytes *plain;
    struct buf out = {.max = FILE_BYTES_MAX};
    size_t work = 0;

    while (r == GZIP_MORE)
        r = gzip_read(reader, packed, &out, &work);
    plain = r == 0 ? bytes_copy(out.data, out.len) : NULL;
    buf_done(&out);
    (void) gzip_reader_free(reader);
    return plain;
}

static void answer(const struct page_call *p, const struct file *f, struct http_answer *ret) {
    size_t len = (size_t) (f->end - f->data);
    bool gzip = http_request_accepts_gzip(p->request);
    char tag[32];

    (void) snprintf(tag, sizeof(tag), "\"%016llx%s\"",
                    (unsigned long long) XXH3_64bits(f->data, len), gzip ? "" : "-plain");
    http_answer_add(ret, "etag", tag);
    http_answer_add(ret, "vary", "accept-encoding");
    /* The browser may cache the file but must revalidate it each time, because an upgrade changes
     * it. */
    http_answer_add(ret, "cache-control", "no-cache");
    http_answer_add(ret, "content-security-policy", POLICY);
    http_answer_add(ret, "referrer-policy", "no-referrer");
    if (http_request_has_etag(p->request, tag)) {
        ret->status = 304;
        return;
    }
    _cleanup_(bytes_unrefp) struct bytes *body =
        gzip ? bytes_copy(f->data, len) : decompress(slice_of(f->data, len));

    if (!body) {
        ret->error = -ENOMEM;
        return;
    }
    if (gzip)
        http_answer_add(ret, "content-encoding", "gzip");
    http_answer_body(ret, f->type, body);
    ret->status = 200;
}

void dashboard_on_get(const struct page_call *p, struct http_answer *ret) {
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        if (strcmp(p->request->path, files[i].path) != 0)
            continue;
        if (files[i].data == files[i].end)
            http_answer_text(ret, 404,
                             "This build does not include the dashboard, because Node.js or its "
                             "packages were missing at build time.\nThe command line provides the "
                             "same information; see \"chronos --help\".\n");
        else
            answer(p, &files[i], ret);
    }
}
