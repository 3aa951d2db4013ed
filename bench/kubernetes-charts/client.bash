# Writes to NATS and PostgreSQL through their Services, and records each acknowledged token in /notes.
# Each connection ends at its first error, and the next one uses a new prefix for its tokens.

publish() {
  exec 3<>/dev/tcp/nats/4222 || return
  printf 'CONNECT {"verbose":false}\r\nSUB %s 1\r\n' "$1" >&3
  for ((n = 0; ; n++)); do
    [ ! -e /notes/pause-nats ] || return
    token=$1-$n
    printf 'PUB written %s %d\r\n%s\r\n' "$1" "${#token}" "$token" >&3
    while read -r -t 5 line <&3 || return; [[ $line != '{'* ]]; do
      [[ $line != PING* ]] || printf 'PONG\r\n' >&3
    done
    [[ $line == *'"seq"'* && $line != *'"error"'* ]] || return
    echo "$token" >>"/notes/nats-$NODE"
    sleep 0.5
  done
}

insert() {
  for ((n = 0; ; n++)); do
    echo "INSERT INTO written VALUES ('$1-$n'); SELECT '$1-$n';" || return
    sleep 0.5
  done | psql -qAt -v ON_ERROR_STOP=1 >>"/notes/postgres-$NODE" \
    'host=postgres user=postgres connect_timeout=5 tcp_user_timeout=10000 keepalives_idle=5 keepalives_interval=1'
}

export -f publish
trap 'exit 0' TERM
# Bash has no timeout for opening a connection.
while sleep 1; do timeout 30 bash -c "publish $SRANDOM$SRANDOM"; done &
while sleep 1; do insert "$SRANDOM$SRANDOM"; done &
wait
