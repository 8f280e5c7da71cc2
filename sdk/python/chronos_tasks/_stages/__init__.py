"""The checkpoint and the stages of one attempt, in the process that runs its handler."""
