/* The names of Raft messages, for traces and for the reports of checkers. */
#pragma once

#include "core/raft/raft.h"

static inline const char *raft_message_type_to_string(enum raft_message_type type) {
    switch (type) {
    case RAFT_MSG_PRE_VOTE_REQ:
        return "pre_vote_req";
    case RAFT_MSG_PRE_VOTE_RESP:
        return "pre_vote_resp";
    case RAFT_MSG_VOTE_REQ:
        return "vote_req";
    case RAFT_MSG_VOTE_RESP:
        return "vote_resp";
    case RAFT_MSG_APPEND_REQ:
        return "append_req";
    case RAFT_MSG_APPEND_RESP:
        return "append_resp";
    case RAFT_MSG_HEARTBEAT_REQ:
        return "heartbeat_req";
    case RAFT_MSG_HEARTBEAT_RESP:
        return "heartbeat_resp";
    case RAFT_MSG_TIMEOUT_NOW:
        return "timeout_now";
    case RAFT_MSG_READ_INDEX_REQ:
        return "read_index_req";
    case RAFT_MSG_READ_INDEX_RESP:
        return "read_index_resp";
    case RAFT_MSG_SNAPSHOT_RESP:
        return "snapshot_resp";
    case RAFT_MSG_TYPE_MAX:
        break;
    }
    return "unknown";
}
