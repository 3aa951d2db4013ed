/**
 * A certificate authority (Pebble) and its DNS server on loopback. A name has only the records that a test
 * adds.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../contract/free-port.ts";
import { waitFor } from "../wait-for.ts";

export const pebblePrograms = ["pebble", "pebble-challtestsrv", "openssl"];

export async function startPebble(proofPort: number) {
  const directory = mkdtempSync(join(tmpdir(), "muster-pebble-"));
  const file = (name: string): string => join(directory, name);
  const [acme, dns, control] = freePorts(3).map((port) => `127.0.0.1:${port}`);
  Bun.spawnSync([
    ...[
      "openssl",
      "req",
      "-x509",
      "-newkey",
      "ec",
      "-pkeyopt",
      "ec_paramgen_curve:P-256",
      "-nodes",
      "-days",
      "2",
    ],
    ...[
      "-subj",
      "/CN=pebble",
      "-addext",
      "subjectAltName=IP:127.0.0.1",
      "-keyout",
      file("key"),
      "-out",
      file("ca"),
    ],
  ]);
  const pebble = {
    listenAddress: acme,
    certificate: file("ca"),
    privateKey: file("key"),
    httpPort: proofPort,
    tlsPort: 1,
  };
  writeFileSync(file("config"), JSON.stringify({ pebble }));
  const off = ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv4=", "-defaultIPv6="];
  const children = [
    Bun.spawn(["pebble-challtestsrv", `-dns01=${dns}`, `-management=${control}`, ...off], {
      stdout: "ignore",
      stderr: "ignore",
    }),
    Bun.spawn(["pebble", "-config", file("config"), "-dnsserver", `${dns}`], {
      // Pebble keeps its default of rejecting some nonces.
      env: { PATH: process.env["PATH"], PEBBLE_VA_NOSLEEP: "1", PEBBLE_AUTHZREUSE: "0" },
      stdout: Bun.file(file("log")),
      stderr: "ignore",
    }),
  ];
  const values = {
    authority: `https://${acme}/dir`,
    "authority-ca": readFileSync(file("ca"), "utf8"),
    resolver: `${dns}`,
  };
  const configureDns = (verb: string, body: object) =>
    fetch(`http://${control}/${verb}`, { method: "POST", body: JSON.stringify(body) });
  const answers = (asked: Promise<Response>) =>
    asked.then(
      ({ ok }) => ok,
      () => false,
    );
  await waitFor("DNS listens", () => answers(configureDns("clear-a", { host: "a.test" })));
  await waitFor("Pebble listens", () =>
    answers(fetch(values.authority, { tls: { ca: values["authority-ca"] } })),
  );
  const count = (pattern: RegExp): number => readFileSync(file("log"), "utf8").match(pattern)?.length ?? 0;
  return {
    values,
    tellDns: configureDns,
    tlsFiles: { key: Bun.file(file("key")), cert: Bun.file(file("ca")) },
    counts: () => ({
      orders: count(/Added order /g),
      looks: count(/POST \/my-order\//g),
      proofs: count(/Starting \d+ validations/g),
      certificates: count(/Issued certificate serial/g),
    }),
    async close(): Promise<void> {
      for (const child of children) child.kill();
      await Promise.all(children.map(({ exited }) => exited));
      rmSync(directory, { recursive: true });
    },
  };
}
