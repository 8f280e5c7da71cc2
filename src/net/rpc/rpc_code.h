/* gRPC status codes and metadata, shared by the server and the client. */
#pragma once

/* Canonical status codes (github.com/grpc/grpc, doc/statuscodes.md). */
enum rpc_code {
    RPC_OK = 0,
    RPC_CANCELLED = 1,
    RPC_UNKNOWN = 2,
    RPC_INVALID_ARGUMENT = 3,
    RPC_DEADLINE_EXCEEDED = 4,
    RPC_NOT_FOUND = 5,
    RPC_ALREADY_EXISTS = 6,
    RPC_PERMISSION_DENIED = 7,
    RPC_RESOURCE_EXHAUSTED = 8,
    RPC_FAILED_PRECONDITION = 9,
    RPC_ABORTED = 10,
    RPC_OUT_OF_RANGE = 11,
    RPC_UNIMPLEMENTED = 12,
    RPC_INTERNAL = 13,
    RPC_UNAVAILABLE = 14,
    RPC_DATA_LOSS = 15,
    RPC_UNAUTHENTICATED = 16
};

/* Returns the name of @code, such as "INVALID_ARGUMENT", or "UNKNOWN" if it is out of range. */
const char *rpc_code_name(enum rpc_code code);

struct rpc_metadata {
    const char *key;   /* lower case */
    const char *value; /* printable ASCII; otherwise the pair is dropped */
};
