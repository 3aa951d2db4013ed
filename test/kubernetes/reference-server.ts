/** A real kube-apiserver with its etcd on loopback, against which Muster's behaviour is compared. */
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../contract/free-port.ts";
import { waitFor } from "../wait-for.ts";

export interface ReferenceServer extends AsyncDisposable {
  /** A temporary directory, which is removed with the server. */
  readonly directory: string;
  fetch(path: string, init?: RequestInit): Promise<Response>;
}

export async function startReferenceServer(): Promise<ReferenceServer> {
  const directory = mkdtempSync(join(tmpdir(), "muster-kube-apiserver-"));
  const token = randomUUID();
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  writeFileSync(join(directory, "accounts.key"), privateKey.export({ type: "sec1", format: "pem" }));
  writeFileSync(join(directory, "tokens.csv"), `${token},admin,admin,system:masters\n`);
  const start = (program: string, flags: Record<string, string | number>) => {
    const log = join(directory, `${program}.log`);
    const child = Bun.spawn(
      [program, ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)],
      {
        cwd: directory,
        env: { PATH: process.env["PATH"], HOME: directory, ETCD_UNSUPPORTED_ARCH: process.arch },
        stdio: ["ignore", "ignore", Bun.file(log)],
      },
    );
    return { child, log };
  };
  const etcdUrl = `http://127.0.0.1:${freePort()}`;
  const port = freePort();
  const processes = [
    start("etcd", {
      "listen-client-urls": etcdUrl,
      "advertise-client-urls": etcdUrl,
      "listen-peer-urls": `http://127.0.0.1:${freePort()}`,
      "unsafe-no-fsync": "true",
    }),
    start("kube-apiserver", {
      "etcd-servers": etcdUrl,
      "bind-address": "127.0.0.1",
      "advertise-address": "127.0.0.1",
      "endpoint-reconciler-type": "none",
      "secure-port": port,
      "cert-dir": directory,
      "token-auth-file": "tokens.csv",
      "service-account-key-file": "accounts.key",
      "service-account-signing-key-file": "accounts.key",
      "service-account-issuer": "https://localhost",
      "service-cluster-ip-range": "10.96.0.0/16",
      "allow-privileged": "true",
      // These plugins add fields for controllers that Muster does not have, or need other objects to exist.
      "disable-admission-plugins":
        "ServiceAccount,DefaultTolerationSeconds,Priority,StorageObjectInUseProtection,LimitRanger,ResourceQuota,NamespaceLifecycle,RuntimeClass",
    }),
  ];
  const server: ReferenceServer = {
    directory,
    async fetch(path, init = {}) {
      const headers = new Headers(init.headers);
      headers.set("authorization", `Bearer ${token}`);
      const ca = readFileSync(join(directory, "apiserver.crt"), "utf8");
      return fetch(`https://127.0.0.1:${port}${path}`, { ...init, headers, tls: { ca } });
    },
    async [Symbol.asyncDispose]() {
      for (const { child } of processes) child.kill("SIGKILL");
      await Promise.all(processes.map(({ child }) => child.exited));
      rmSync(directory, { recursive: true, force: true });
    },
  };
  try {
    await waitFor("kube-apiserver is ready", async () => {
      for (const { child, log } of processes)
        if (child.exitCode !== null) throw new Error(`${log}: ${readFileSync(log, "utf8").slice(-2000)}`);
      return (await server.fetch("/readyz").catch(() => undefined))?.ok;
    });
  } catch (error) {
    await server[Symbol.asyncDispose]();
    throw error;
  }
  return server;
}
