/* The syntax of the images and mounts of container jobs, and of a worker's allow lists for them.
 * Pure. */
#pragma once

#include "base/bytes.h"

/* Returns the problem with the name of an image, or NULL. */
const char *container_image_problem(struct slice image);
/* Returns @image without its tag and digest. */
struct slice container_image_repository(const char *image);
/* Returns true if @image has no digest, and either the tag "latest" or no tag. */
bool container_image_is_latest(const char *image);
/* Returns the problem with one entry of worker.container_images, or NULL. */
const char *container_pattern_problem(struct slice pattern);
/* Returns true if an entry of the comma-separated @patterns matches @image. An entry is a prefix
 * followed by "*", a repository, which matches all of its tags and digests, or a full name. */
bool container_image_allowed(const char *patterns, const char *image);

/* The slices point into the parsed string. */
struct container_mount {
    struct slice source; /* on the host */
    struct slice target; /* in the container; empty in an allow list */
    bool read_only;
};

/* Parses "SOURCE:TARGET[:ro]". Returns the problem, or NULL. */
const char *container_mount_parse(struct slice text, struct container_mount *ret);
/* Parses one entry of worker.container_mounts, "SOURCE[:ro]". Returns the problem, or NULL. */
const char *container_source_parse(struct slice text, struct container_mount *ret);

/* Moves the next entry of the comma-separated list *@list to *ret. Returns false at the end. */
bool container_list_next(const char **list, struct slice *ret);
