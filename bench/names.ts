/**
 * Measures DNS responses per second for fleet names and external names, compared with dnsmasq with and
 * without its cache. Both servers forward external names to the same resolver. Run as root: `bun
 * bench/names.ts`. Takes a minute.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { run } from "../test/integration/fabric-rig.ts";
import { makeNameServerRig } from "../test/integration/name-server-rig.ts";
import { median } from "./node/measure.ts";

const rounds = 5;
const seconds = 2;
const address = "169.254.1.1";
const ports = { upstream: 5_391, cached: 5_392, plain: 5_393 } as const;

for (const program of ["dnsmasq", "dnsperf"])
  if (Bun.which(program) === null)
    throw new Error(`${program} is not installed (Debian: dnsmasq-base, dnsperf)`);

const rig = await makeNameServerRig();
const children: Bun.Subprocess[] = [];
const inside = (...command: readonly string[]): void =>
  void children.push(Bun.spawn([...rig.inside, ...command], { stdio: ["ignore", "ignore", "ignore"] }));

/**
 * Starts dnsmasq in the network namespace that receives the replicas' queries, where Muster's server also
 * listens.
 */
function dnsmasq(port: number, ...args: readonly string[]): void {
  const own = [
    "--keep-in-foreground",
    "--conf-file=/dev/null",
    "--no-resolv",
    "--no-hosts",
    "--bind-interfaces",
  ];
  inside("dnsmasq", ...own, "--user=root", `--port=${port}`, "--listen-address=127.0.0.1", ...args);
}

async function rate(queryFile: string, server: string, port: number): Promise<number> {
  const load = [
    "dnsperf",
    // The server treats a query from the node's own address as the host's, and the host must use another
    // listener.
    "-a",
    "127.0.0.1",
    "-s",
    server,
    "-p",
    String(port),
    "-d",
    queryFile,
    "-l",
    String(seconds),
    "-c",
    "8",
  ];
  const output = await run(...rig.inside, ...load);
  const codes = /Response codes:\s+(.*)/.exec(output)?.[1] ?? "none";
  if (!codes.endsWith("(100.00%)") || !codes.startsWith("NOERROR"))
    throw new Error(`${server}:${port}: ${codes}`);
  return Number(/per second:\s+([\d.]+)/.exec(output)?.[1]);
}

try {
  const service = ["10.223.0.7", "fd12:3456::1"].map((one) => `--address=/web.shop.muster.internal/${one}`);
  const upstream = `--server=127.0.0.1#${ports.upstream}`;
  dnsmasq(ports.upstream, "--address=/example.com/192.0.2.7");
  dnsmasq(ports.cached, ...service, upstream, "--cache-size=10000");
  dnsmasq(ports.plain, ...service, upstream, "--cache-size=0");
  // The benchmark's own upstream resolver, which the server queries from the same namespace.
  writeFileSync(rig.file, "nameserver 127.0.0.1\n");
  const script = join(import.meta.dir, "../test/integration/name-server-process.ts");
  inside(process.execPath, script, rig.network, rig.holderPath, rig.file, String(ports.upstream));
  const files = { fleet: join(rig.directory, "fleet"), outside: join(rig.directory, "outside") };
  writeFileSync(files.fleet, "web.shop.muster.internal A\nweb.shop.muster.internal AAAA\n");
  writeFileSync(
    files.outside,
    Array.from({ length: 500 }, (_, n) => `www.host-${n}.example.com A\n`).join(""),
  );
  while (
    (await run(...rig.inside, "ss", "-Hlun")).split("\n").filter((line) => /:(53|539\d)\b/.test(line))
      .length < 5
  )
    await Bun.sleep(50);

  for (const [what, file] of Object.entries(files)) {
    const rates: Record<"muster" | "dnsmasq" | "uncached", number[]> = {
      muster: [],
      dnsmasq: [],
      uncached: [],
    };
    for (let round = 0; round < rounds; round += 1) {
      rates.muster.push(await rate(file, address, 53));
      rates.dnsmasq.push(await rate(file, "127.0.0.1", ports.cached));
      rates.uncached.push(await rate(file, "127.0.0.1", ports.plain));
    }
    const [own, peer, uncached] = [median(rates.muster), median(rates.dnsmasq), median(rates.uncached)];
    console.log(
      `${what}: ${own.toFixed()} answers/s; dnsmasq ${peer.toFixed()} (ratio ${(own / peer).toFixed(2)}), ` +
        `without its cache ${uncached.toFixed()} (${(own / uncached).toFixed(2)})`,
    );
  }
} finally {
  for (const child of children) child.kill("SIGKILL");
  await Promise.all(children.map((child) => child.exited));
  await rig.dispose();
}
