/* An HTTP/1.1 client on a plain socket, for the tests of the API. */
#pragma once

#include "unit/server/api/api_world.h"

struct plain_client {
    int fd;
    char *text; /* all bytes received so far, NUL-terminated */
    size_t len;
    const char *until; /* the text that plain_wait() waits for */
    size_t times;      /* how often that text must occur; 0 means once */
    bool closed;       /* the server has closed the connection */
};

/* Returns the number of occurrences of @word in @text. */
size_t plain_count(const char *text, const char *word);
/* Connects and sends @request as it is. */
void plain_dial(struct world *w, struct plain_client *c, const char *request);
/* Connects and sends the request @line, such as "GET /", with "Connection: close". */
void plain_start(struct world *w, struct plain_client *c, const char *line, const char *headers,
                 const char *body);
/* Reads the available bytes without waiting. */
void plain_read(struct plain_client *c);
/* Waits for the text @until or, if it is NULL, for the end of the connection. */
void plain_wait(struct world *w, struct plain_client *c, const char *until);
void plain_close(struct plain_client *c);
/* Sends one request on a new connection. Returns the whole response; the caller frees it. */
char *plain_ask(struct world *w, const char *line, const char *headers, const char *body);
