/* See fetch.h. */
#include "net/outbound/fetch.h"

#include "net/outbound/libcurl.h"

#include <errno.h>
#include <stdlib.h>

#define TIMEOUT_S 5L

/* Setting an option fails only if memory is exhausted. */
#define SET(option, value) (ok = ok && f->curl->easy_setopt(easy, option, value) == CURLE_OK)

int fetch_init(struct fetcher *f, struct errtext *reterr) {
    f->curl = calloc(1, sizeof(*f->curl));
    return f->curl ? libcurl_load(f->curl, reterr) : -ENOMEM;
}

void fetch_done(struct fetcher *f) {
    free(TAKE_PTR(f->curl));
}

static size_t on_body(char *data, size_t size, size_t n, void *body) {
    return buf_append(body, data, size * n) == 0 ? size * n : 0;
}

static int on_progress(void *arg, _unused_ curl_off_t down_total, _unused_ curl_off_t down,
                       _unused_ curl_off_t up_total, _unused_ curl_off_t up) {
    struct fetcher *f = arg;

    return atomic_load(&f->cancelled);
}

static bool configure(struct fetcher *f, CURL *easy, const struct fetch_request *r,
                      struct curl_slist *headers, struct buf *body) {
    bool ok = true;

    (void) f->curl->easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L); /* since release 7.87 */
    SET(CURLOPT_URL, r->url);
    SET(CURLOPT_PROTOCOLS, (long) (CURLPROTO_HTTP | CURLPROTO_HTTPS));
    SET(CURLOPT_PROXY, r->route.proxy ? r->route.proxy : "");
    SET(CURLOPT_NOSIGNAL, 1L);
    SET(CURLOPT_TIMEOUT, TIMEOUT_S);
    SET(CURLOPT_USERAGENT, "chronos");
    SET(CURLOPT_HTTPHEADER, headers);
    SET(CURLOPT_WRITEFUNCTION, on_body);
    SET(CURLOPT_WRITEDATA, body);
    SET(CURLOPT_XFERINFOFUNCTION, on_progress);
    SET(CURLOPT_XFERINFODATA, f);
    SET(CURLOPT_NOPROGRESS, 0L);
    if (r->form)
        SET(CURLOPT_POSTFIELDS, r->form);
    if (r->cert && r->key) {
        SET(CURLOPT_SSLCERT, r->cert);
        SET(CURLOPT_SSLKEY, r->key);
    }
    if (r->route.ca_file) {
        SET(CURLOPT_CAINFO, r->route.ca_file);
        (void) f->curl->easy_setopt(easy, CURLOPT_CAPATH, (const char *) NULL);
    }
    return ok;
}

unsigned fetch(struct fetcher *f, const struct fetch_request *r, struct buf *body,
               struct errtext *reterr) {
    const struct libcurl *curl = f->curl;
    struct curl_slist *headers =
        curl->slist_append(NULL, "Accept: application/json, application/jwk-set+json");
    char error[CURL_ERROR_SIZE] = "";
    CURL *easy = curl->easy_init();
    CURLcode rc = CURLE_OUT_OF_MEMORY;
    long status = 0;

    if (easy && headers && (!r->authorization || curl->slist_append(headers, r->authorization)) &&
        curl->easy_setopt(easy, CURLOPT_ERRORBUFFER, error) == CURLE_OK &&
        configure(f, easy, r, headers, body))
        rc = curl->easy_perform(easy);
    if (rc == CURLE_OK)
        (void) curl->easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    if (rc == CURLE_WRITE_ERROR)
        errtext_set(reterr, "the response exceeds %zu KiB", body->max / 1024);
    else if (status == 0)
        errtext_set(reterr, "%.200s%s", error[0] ? error : curl->easy_strerror(rc),
                    rc == CURLE_PEER_FAILED_VERIFICATION ? r->route.ca_advice : "");
    curl->easy_cleanup(easy);
    curl->slist_free_all(headers);
    return (unsigned) status;
}
