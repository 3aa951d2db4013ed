# A job that runs every night at 02:30 Berlin time, on any machine with free capacity.
# `muster runs begin report --wait` runs it now, `muster runs report` lists the results, and `muster logs report` shows the output.
name: report
image: busybox:1.37
command: [sh, -c, 'echo "report $MUSTER_RUN, due $MUSTER_DUE, try $MUSTER_TRY"']
resources: { cpu: 100m, memory: 32Mi }
job:
  schedule: "30 2 * * *"
  timeZone: Europe/Berlin
  timeLimit: 1h
