/** Tests of DNS lookups while the agent is killed and restarted. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { waitFor } from "../wait-for.ts";
import { run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { makeNameServerRig } from "./name-server-rig.ts";

const lookups = 20;

interface Resolver {
  readonly program: string;
  /**
   * Datagrams per lookup without retries. Both queries and responses count, because they are sent in the same
   * namespace.
   */
  readonly datagrams: number;
}

if (canRun("DNS across a restart", [...networkPrograms, "getent", "unshare"]))
  describe("DNS across an agent restart", () => {
    let rig: Awaited<ReturnType<typeof makeNameServerRig>>;
    let directory: string;
    const servers: Bun.Subprocess[] = [];
    beforeEach(async () => {
      rig = await makeNameServerRig();
      directory = mkdtempSync(join(tmpdir(), "muster-lookups-"));
      // With one attempt a lost query fails its lookup. 30 s is the longest timeout that glibc accepts.
      writeFileSync(
        join(directory, "resolv.conf"),
        "search shop.muster.internal muster.internal\nnameserver 169.254.1.1\noptions timeout:30 attempts:1\n",
      );
    });
    afterEach(async () => {
      for (const server of servers.splice(0)) server.kill("SIGKILL");
      await rig.dispose();
      rmSync(directory, { recursive: true, force: true });
    });

    const startServer = async () => {
      const script = join(import.meta.dir, "name-server-process.ts");
      const child = Bun.spawn(
        [process.execPath, script, rig.network, rig.holderPath, rig.file, String(rig.port)],
        {
          stdio: ["ignore", "pipe", "inherit"],
        },
      );
      servers.push(child);
      const { value } = await child.stdout.getReader().read();
      expect(new TextDecoder().decode(value)).toBe("ready\n");
      return child;
    };

    /** Returns the total number of datagrams sent in the clients' namespace. */
    const sent = async (): Promise<number> => {
      const lines = (await run(...rig.inside, "cat", "/proc/net/snmp")).split("\n");
      const [names = [], values = []] = lines
        .filter((line) => line.startsWith("Udp: "))
        .map((line) => line.split(" "));
      return Number(values[names.indexOf("OutDatagrams")]);
    };

    /** Runs all lookups concurrently, and returns the number of queries and responses. */
    const lookUp = async (program: string): Promise<number> => {
      const script = [
        `mount --bind ${directory}/resolv.conf /etc/resolv.conf`,
        `for n in $(seq ${lookups}); do ${program} web-$n >/dev/null & all="$all $!"; done`,
        "for one in $all; do wait $one || exit 1; done",
      ];
      const before = await sent();
      await run(...rig.inside, "unshare", "--mount", "sh", "-c", script.join("\n"));
      return (await sent()) - before;
    };

    const resolvers = async (): Promise<readonly Resolver[]> => {
      // The namespace has no usable IPv6 address, so glibc queries only IPv4.
      const glibc = { program: "getent ahosts", datagrams: 2 };
      if (Bun.which("musl-gcc") === null) {
        console.warn("skipped musl: musl-gcc is not installed (Debian: musl-tools)");
        return [glibc];
      }
      const built = join(directory, "name-lookup");
      await run("musl-gcc", "-static", "-o", built, join(import.meta.dir, "name-lookup.c"));
      return [glibc, { program: built, datagrams: 4 }];
    };

    test("no lookup fails or needs a retry", async () => {
      for (const { program, datagrams } of await resolvers()) {
        const first = await startServer();
        expect(await lookUp(program)).toBe(datagrams * lookups);
        first.kill("SIGKILL");
        await first.exited;
        const before = await sent();
        const asked = lookUp(program);
        await waitFor(
          "all queries are sent",
          async () => (await sent()) - before >= (datagrams * lookups) / 2,
        );
        const second = await startServer();
        expect(await asked).toBe(datagrams * lookups);
        expect(await lookUp(program)).toBe(datagrams * lookups);
        second.kill("SIGKILL");
        await second.exited;
      }
    });
  });
