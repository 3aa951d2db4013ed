# A billing loop that must never have two running instances, even during a network partition: muster logs billing -f
name: billing
image: busybox:1.37
# The trade-off: if its machine fails, the loop is down for 10 to 15 s, until the lease expires.
guarantee: exclusive
# Each new instance gets a higher fencing token. A real program sends the token with every write,
# so that the database can reject writes from an instance that has been replaced.
command:
  - sh
  - -c
  - while true; do echo "billing with token $MUSTER_FENCING_TOKEN"; sleep 5; done
# As PID 1, the shell would ignore SIGTERM.
init: true
