#!/bin/sh
# Runs build.mjs under a lock, because several tests may build the SDK at the same time.
cd "$(dirname "$0")" && exec flock . node build.mjs
