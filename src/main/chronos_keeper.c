/* The program that holds the attempts of workers; `chronos` carries it along. */
#include "worker/keeper/keeper.h"

int main(int argc, char **argv) {
    return keeper_run(argc, argv);
}
