# Runs MediaWiki's job queue. A job runner exits whenever it loses the database.
run() { while :; do php maintenance/runJobs.php --wait "$@"; sleep 1; done; }
# Thumbnails have their own runner, so that they do not wait behind other jobs.
run --type=ThumbnailRender &
run
