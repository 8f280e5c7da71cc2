#include "server/api/api_methods.h"

#include "chronos/generated/method_table.h"

const size_t api_methods_count = ARRAY_LEN(api_methods);
