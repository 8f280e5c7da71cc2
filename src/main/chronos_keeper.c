/* The keeper program, which supervises one attempt for a worker. It is embedded in `chronos`. */
#include "worker/keeper/keeper.h"

int main(int argc, char **argv) {
    return keeper_run(argc, argv, /* pam= */ NULL);
}
