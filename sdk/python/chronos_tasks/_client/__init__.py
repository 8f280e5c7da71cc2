"""The clients, which submit and read jobs, batches and schedules."""
