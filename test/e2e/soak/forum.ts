/** A Compose application with PostgreSQL and shared uploads. Each request commits a row and syncs a file. */
import { join } from "node:path";
import { notYet, waitFor } from "../../wait-for.ts";
import { mustRun } from "../binary.ts";
import type { Fleet } from "../fleet.ts";
import { drainOnTerm } from "../requests.ts";

const image = "guestbook:1";

const database = `if [ ! -e /data/db ]; then
  initdb --auth=trust --no-locale --no-sync --data-checksums /data/db
  echo 'host all all all trust' >> /data/db/pg_hba.conf
  echo 'CREATE TABLE visits (id serial, query text)' | postgres --single -D /data/db postgres
  sync -f /data
fi
exec postgresql-serve -c listen_addresses=0.0.0.0`;

const page = `#!/bin/sh
store() {
  echo "INSERT INTO visits (query) VALUES (:'query')" | postgresql-sql -h sql -v query="$1" &&
    echo "$1" > "/data/$1.txt" && sync "/data/$1.txt" /data
}
if error=$(store "$QUERY_STRING" 2>&1); then printf 'Content-Type: text/plain\\r\\n\\r\\n%s' "forum $RELEASE"
else printf 'Status: 500 Failed\\r\\n\\r\\n%s' "$error"
fi`;

const server = `mkdir -p /www/cgi-bin
echo "$PAGE" > /www/cgi-bin/index.cgi
chmod +x /www/cgi-bin/index.cgi
${drainOnTerm}
httpd -f -p 8080 -h /www & wait`;

const worker = "trap 'exit 0' TERM; while :; do echo $RELEASE > /data/worker; sleep 5 & wait; done";

/** The forum's release `old` has no fast failover, and keeps the uploads in a plain shared volume. */
function composeFile(release: string, host: string): string {
  const copies = { "x-muster-copies": 2, "x-muster-storage": "256Mi" };
  const fast = release === "old" ? {} : { ...copies, "x-muster-failover": "fast" };
  const service = (script: string): object => ({ image, restart: "always", command: ["sh", "-ec", script] });
  const user = { environment: { RELEASE: release, PAGE: page }, volumes: ["uploads:/data"] };
  const services = {
    sql: { ...service(database), ...copies, ...fast, volumes: ["rows:/data"], stop_signal: "SIGINT" },
    app: { ...service(server), ...user, expose: [8080], deploy: { replicas: 2 }, "x-muster-hosts": [host] },
    worker: { ...service(worker), ...user },
  };
  const text = JSON.stringify({ name: "forum", services, volumes: { rows: {}, uploads: fast } });
  return text.replaceAll("$", () => "$$");
}

export class Forum {
  undone = 0;
  readonly #fleet: Fleet;
  readonly #host: string;
  #isUnwanted = false;

  constructor(fleet: Fleet, host: string) {
    this.#fleet = fleet;
    this.#host = host;
  }

  async install(program: string, release: "old" | "wanted"): Promise<void> {
    const words = ["apply", "-f", await this.#write(release), "--wait", "--timeout=10m"];
    await mustRun([program, ...words], this.#fleet.environment("n1"));
  }

  /** Applies an unwanted release, or undoes it. Neither command waits, so the rollout meets the next faults. */
  async change(machine: string): Promise<void> {
    if (this.#isUnwanted) return this.undo(machine);
    await this.#retry(machine, "apply", "-f", await this.#write(`unwanted-${this.undone}`));
    this.#isUnwanted = true;
  }

  async undo(machine: string): Promise<void> {
    if (!this.#isUnwanted) return;
    await this.#retry(machine, "rollout", "undo", "forum");
    this.#isUnwanted = false;
    this.undone += 1;
  }

  async #write(release: string): Promise<string> {
    const path = join(this.#fleet.directory, "compose.yaml");
    await Bun.write(path, composeFile(release, this.#host));
    return path;
  }

  async #retry(machine: string, ...words: readonly string[]): Promise<void> {
    await waitFor(`muster ${words.join(" ")} succeeds`, async () => {
      const { code, out, errors } = await this.#fleet.on(machine, ...words);
      if (code === 0) return true;
      console.log(`${words[0]} through ${machine}: ${(out + errors).trim()}`);
      return notYet(errors);
    });
  }
}
