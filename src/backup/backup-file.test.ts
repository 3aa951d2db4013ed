import { describe, expect, test } from "bun:test";
import { containerResourcesDefault, singleContainer } from "../model/deployment/template.ts";
import { createFleet } from "../node/identity/bootstrap-fleet.ts";
import { sha256Hex } from "../wire/encoding/digest.ts";
import { backupBytesMax, readBackup, writeBackup, type Backup } from "./backup-file.ts";

const { rootPem, issuingKeyPem, datagramKey } = await createFleet({ name: "muster" });
const template = singleContainer({
  image: "app:1",
  command: ["sh", "-c", "echo ü"],
  env: { A: "b\n" },
  resources: containerResourcesDefault,
});
const backup: Backup = {
  fleet: { rootPem, issuingKeyPem, datagramKey },
  members: [{ name: "n1", addresses: ["10.0.0.1:7440"] }],
  deployments: [
    { epoch: 1, spec: { namespace: "default", name: "web", replicas: 3, template } },
    { epoch: 7, spec: { namespace: "shop", name: "api", replicas: 0, template } },
  ],
  missing: ["shop/lost"],
};
const file = withContent((content) => content, 2);
const encrypted = writeBackup(backup, "correct horse", 0);

/** Returns the error message with which reading the file fails. */
function refusal(bytes: Uint8Array, passphrase?: string): string {
  try {
    readBackup(bytes, "f", passphrase);
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
  return "none";
}

/** Returns an unencrypted file, as earlier releases wrote it, with modified content and a valid checksum. */
function withContent(change: (content: Record<string, unknown>) => unknown, version = 1): Uint8Array {
  const fleet = { ...backup.fleet, datagramKey: datagramKey.toHex() };
  const content = JSON.stringify(change({ ...backup, fleet }));
  const header = { format: "muster-backup", version, sha256: sha256Hex(content) };
  return Buffer.from(`${JSON.stringify(header)}\n${content}`);
}

describe("a backup file", () => {
  test("round-trips its content, and shows none of it", () => {
    expect(readBackup(encrypted, "f", "correct horse")).toEqual(backup);
    for (const secret of ["PRIVATE KEY", "web", "app:1"])
      expect(Buffer.from(encrypted).includes(secret)).toBe(false);
  });

  test("is rejected when it is truncated or one bit is flipped", () => {
    const end = file.indexOf(0x0a);
    for (const length of [end + 1, end + 2, file.length / 2, file.length - 1])
      expect(refusal(file.subarray(0, length))).toContain("damaged or incomplete");
    for (let at = end + 1; at < file.length; at += 97) {
      const damaged = Buffer.from(file);
      damaged[at] = (damaged[at] ?? 0) ^ 1;
      expect(refusal(damaged)).toContain("damaged or incomplete");
    }
  });

  test("is distinguished from other files and from a newer format", () => {
    const others = [
      "",
      "\n",
      "{}\n",
      "PK\u0003\u0004",
      '{"format":"other","version":1}\n{}',
      "x".repeat(9999),
    ];
    for (const other of others) expect(refusal(Buffer.from(other))).toBe("f is not a fleet backup");
    expect(refusal(file.subarray(0, 20))).toBe("f is not a fleet backup");
    expect(refusal(withContent((content) => content, 3))).toBe(
      "f has format 3, and this version of Muster reads formats 1 and 2",
    );
  });

  test.each([1, 2])("of format %d is read without a passphrase if it is unencrypted", (version) => {
    const unchanged = withContent((content) => content, version);
    expect(readBackup(unchanged, "f", undefined)).toEqual(backup);
  });

  test("opens with the visible passphrase if it was written with a byte order mark before that", () => {
    expect(readBackup(writeBackup(backup, "\uFEFFcorrect horse", 0), "f", "correct horse")).toEqual(backup);
  });

  test("can be decrypted only with its passphrase", () => {
    expect(refusal(encrypted)).toBe("f is encrypted");
    expect(refusal(encrypted, "correct horse ")).toBe("wrong passphrase for f");
  });

  test("is rejected when it contains data that this version would lose", () => {
    expect(
      readBackup(
        withContent((content) => content),
        "f",
        undefined,
      ),
    ).toEqual(backup);
    const wrong = [
      withContent((content) => ({ ...content, policies: [] })),
      withContent((content) => ({ ...content, deployments: [{ epoch: 1, spec: { name: "web" } }] })),
      withContent((content) => ({ ...content, deployments: [{ epoch: 0 }] })),
      withContent(() => []),
    ];
    for (const bytes of wrong) expect(refusal(bytes)).toContain("does not support");
  });

  test("is not written if it would exceed the size limit for reading", () => {
    const large = singleContainer({ image: "app:1", env: { A: "x".repeat(backupBytesMax) } });
    const deployments = [{ epoch: 1, spec: { namespace: "n", name: "n", replicas: 1, template: large } }];
    expect(() => writeBackup({ ...backup, deployments }, "correct horse", 0)).toThrow(
      "a backup is limited to 128 MiB",
    );
  });
});
