/* The oldest release with which this program works. Stored data of all earlier releases still
 * opens. */
#pragma once

#define RELEASE_MIN "0.9.0"
/* The feature level of that release. Below it, a cluster does no work. */
#define FEATURE_LEVEL_MIN 9

/* The errors for an older program, and for an older cluster. */
#define RELEASE_CLIENT_TOO_OLD                                                                     \
    "this cluster serves only release " RELEASE_MIN " or later; upgrade this program"
#define RELEASE_CLUSTER_TOO_OLD                                                                    \
    "the cluster is too old for this program; upgrade it as 'Releases before " RELEASE_MIN         \
    "' in the manual describes, or end its hold with chronos cluster finalize, using the CLI of "  \
    "its own release"

/* The user agent of the CLI and of the command worker starts with this text. From release 0.10.0
 * on, the version follows. The releases from 0.5.0 to 0.9.0 all append "2", and earlier ones omit
 * the slash. */
#define RELEASE_USER_AGENT "chronos/"
