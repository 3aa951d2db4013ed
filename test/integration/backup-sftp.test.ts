/** Tests of SFTP repositories with the restic and the ssh on PATH, and an sshd in its own network namespace. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Restic } from "../../src/addons/backup/restic/process.ts";
import { Repository } from "../../src/addons/backup/restic/repository.ts";
import {
  normalizeHostKeys,
  parsePrivateKey,
  parseSftpAddress,
  sftpLoginOf,
} from "../../src/addons/backup/restic/sftp.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import { mustRun, run } from "../e2e/binary.ts";
import { sftpPort, sftpPrograms, SftpServer } from "../e2e/sftp-server.ts";
import { canRun } from "./machine-needs.ts";

function valueOf<T>(outcome: Outcome<T, string>): T {
  if (!outcome.ok) throw new Error(outcome.error);
  return outcome.value;
}

describe.skipIf(!canRun("SFTP repositories", ["restic", "ssh-keyscan", ...sftpPrograms]))(
  "an SFTP repository",
  () => {
    let root: string;
    let server: SftpServer;
    const read = (name: string): string => readFileSync(join(server.directory, name), "utf8");
    const beside = (...words: readonly string[]) => [
      Bun.which("nsenter") ?? "",
      `--net=/proc/${server.process.pid}/ns/net`,
      ...words,
    ];

    beforeAll(async () => {
      root = mkdtempSync(join(tmpdir(), "muster-sftp-"));
      mkdirSync(`${root}/data`);
      for (const name of ["sh", "sleep"]) symlinkSync(`/bin/${name}`, `${root}/${name}`);
      server = await SftpServer.start(`${root}/server`, "127.0.0.1", ["unshare", "--net"]);
    });
    afterAll(async () => {
      await server?.[Symbol.asyncDispose]();
      rmSync(root, { recursive: true });
    });

    function repositoryOf({
      address = server.repository,
      key = read("key"),
      hostKey = read("host-key.pub"),
      PATH = process.env["PATH"] ?? "",
    } = {}): Repository {
      const paths = { key: `${root}/key`, knownHosts: `${root}/known-hosts` };
      const login = sftpLoginOf(
        valueOf(parseSftpAddress(address)),
        valueOf(normalizeHostKeys(hostKey)),
        paths,
      );
      writeFileSync(paths.key, valueOf(parsePrivateKey(key)), { mode: 0o600 });
      writeFileSync(paths.knownHosts, login.knownHosts);
      const restic: Restic = async (args, idleMs) => {
        const words = beside(Bun.which("restic") ?? "", "--no-cache", ...args, ...login.flags);
        const { code, out, errors } = await run(words, {
          PATH,
          RESTIC_REPOSITORY: address,
          RESTIC_PASSWORD: "x",
        });
        return { exitCode: code, stdout: out, stderr: errors, idleMs };
      };
      return new Repository(restic, `${root}/data`, { signal: new AbortController().signal });
    }

    test("is created with a hashed scan as its host key, and opens with files that were saved on Windows", async () => {
      const scan = await mustRun(beside("ssh-keyscan", "-H", "-p", `${sftpPort}`, "127.0.0.1"));
      const hostKey = `other.test ${read("other-key.pub")}${scan}`;
      expect(await repositoryOf().open({ mayCreate: false }).catch(String)).toContain(
        "does not exist; check",
      );
      expect(await repositoryOf({ hostKey }).open({ mayCreate: true })).toBe(true);
      const saved = (name: string) => `# ${name}\n${read(name)}`.trim().replaceAll("\n", "\r\n");
      const address = server.repository.replace("//run/files/", "/");
      const repository = repositoryOf({ address, key: saved("key"), hostKey: saved("host-key.pub") });
      expect(await repository.open({ mayCreate: true })).toBe(false);
    });

    test.each<[string, () => Parameters<typeof repositoryOf>[0]]>([
      ["host key is not the one in host-key=", () => ({ hostKey: read("other-key.pub") })],
      ["refuses the key in ssh-key=", () => ({ key: read("other-key") })],
      [
        "cannot read the key in ssh-key=",
        () => ({ key: read("key").replace(/\n.*\n.*\n-----END/, "\n-----END") }),
      ],
      ["has no ssh", () => ({ PATH: root })],
      ["is unreachable", () => ({ address: "sftp:ann@127.0.0.1:backups" })],
    ])("names the cause of a failure: %s", async (message, change) => {
      expect(await repositoryOf(change()).open({ mayCreate: true }).catch(String)).toContain(message);
    });

    test.each(["RFC4716", "PEM", "PKCS8"])(
      "refuses a key in the format %s only with a passphrase",
      async (format) => {
        for (const passphrase of ["", "open sesame"]) {
          const file = `${root}/${format}-${passphrase.length}`;
          await mustRun(["ssh-keygen", "-q", "-t", "ecdsa", "-m", format, "-N", passphrase, "-f", file]);
          expect(parsePrivateKey(readFileSync(file, "utf8"))).toMatchObject(
            passphrase === "" ? { ok: true } : { error: expect.stringContaining("has a passphrase") },
          );
        }
      },
    );
  },
);
