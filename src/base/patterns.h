/* Name patterns, in which "*" matches any sequence of characters. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

/* Returns true if @name matches one of the patterns in @list, which are separated by @between.
 * @name may itself be a pattern. Its "*" matches only a "*", so a result of true means that @list
 * covers every name that @name matches. */
bool patterns_cover(struct slice list, char between, struct slice name);
/* Returns true if the space-separated list @outer covers every pattern of @inner. An empty list
 * stands for all names, and so does NULL for @inner. */
bool patterns_within(const char *inner, const char *outer);
/* Returns true if some name matches both @pattern and one of the space-separated @list. */
bool patterns_overlap(struct slice list, struct slice pattern);

/* Returns the longest pattern of the space-separated @list that matches @name, if it is longer
 * than @best, and otherwise @best. Of equally long patterns, the one that sorts last counts. */
struct slice patterns_longest(const char *list, struct slice name, struct slice best);
/* Finds where a sorted scan for the space-separated @list can continue after @name. Returns false
 * if no later name can match. Otherwise none that sorts before *@ret can, which is empty if even
 * the next name may match. */
bool patterns_skip(const char *list, struct slice name, struct slice *ret);

#define PATTERNS_NAME_KEYS_MAX 3
#define PATTERNS_LIST_KEYS_MAX 16

/* Keys let an index of hashes find the names that match a pattern. The keys of a name are the name
 * itself, and its prefixes that end with its first and its second ".", "-" or "_". */
struct pattern_keys {
    size_t count;
    struct slice items[PATTERNS_LIST_KEYS_MAX]; /* parts of the argument */
};

/* Stores the keys of @name in @ret, and returns their number. An empty name has none. */
size_t patterns_name_keys(struct slice name, struct slice ret[PATTERNS_NAME_KEYS_MAX]);
/* Returns keys of which each name that matches the space-separated @list has at least one. Returns
 * none if the list is empty or too long, or if a pattern such as "a*" has no key. */
struct pattern_keys patterns_list_keys(const char *list);

/* Calls patterns_cover() for the space-separated string @list. */
static inline bool patterns_have(const char *list, struct slice name) {
    return patterns_cover(slice_of_text(list), ' ', name);
}
