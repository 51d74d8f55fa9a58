#!/bin/bash
# Submits a simulator sweep as an array job, and a report job that depends on it. Run it on a host that can submit jobs:
#
#   SHARDS=16 SWEEP=k-and-loss contrib/slurm/sweep.sbatch rumor --vary k=1..5 --vary loss=0,5,10 --nodes 100000 --runs 100
#
# Arguments are passed to `bruit lab sweep`. SWEEP is a directory shared by all nodes (default: "sweep"), SHARDS is the number of
# tasks (default: 4), and BRUIT is the binary. The script prints the id of the report job, which writes SWEEP/report.txt. Running
# it again with the same SHARDS, and the same arguments or more runs or values, runs only the missing runs.
#SBATCH --job-name=bruit-sweep
#SBATCH --cpus-per-task=1
#SBATCH --requeue
set -euo pipefail
bruit=${BRUIT:-bruit}
sweep=${SWEEP:-sweep}
case "${1:-}" in
shard)
    shift
    exec "$bruit" lab sweep "$@" --threads "${SLURM_CPUS_PER_TASK:-1}" --to "$sweep/$SLURM_ARRAY_TASK_ID.csv" \
        --shard "$SLURM_ARRAY_TASK_ID/$SLURM_ARRAY_TASK_COUNT"
    ;;
report) exec "$bruit" lab report "$sweep"/*.csv ;;
esac
mkdir -p "$sweep"
array=$(sbatch --parsable --array="0-$((${SHARDS:-4} - 1))" --output="$sweep/%a.log" "$0" shard "$@")
# In a federation the cluster's name follows the id, after a semicolon.
sbatch --parsable --dependency="afterok:${array%%;*}" --kill-on-invalid-dep=yes --output="$sweep/report.txt" "$0" report
