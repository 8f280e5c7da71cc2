/* The keeper program for jobs that need a PAM session. It is embedded in `chronos` like the other
 * keeper, but linked dynamically, because PAM loads its modules at run time. */
#include "worker/keeper/keeper.h"

int main(int argc, char **argv) {
    return keeper_run(argc, argv, &pam_session_ops);
}
