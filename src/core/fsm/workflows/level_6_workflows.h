/* The records of the workflows that were defined at feature level 6.
 *
 * Nothing reads them. Apply still writes them when the level rises from 6 to 8 or higher, because
 * they are part of the state that the log of a closed level produces. Thread: the loop. */
#pragma once

#define LEVEL_6_WORKFLOWS_KEY 'W' /* first byte of the keys */
