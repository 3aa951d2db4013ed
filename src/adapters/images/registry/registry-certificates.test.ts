import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { RegistryCertificates } from "./registry-certificates.ts";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "muster-certs-"));
  for (const host of ["reg.example:443", "Reg.Example:5030", "plain.example"]) {
    await mkdir(join(directory, host));
    await writeFile(join(directory, host, "ca.crt"), `the authority of ${host}`);
  }
});
afterAll(() => rm(directory, { recursive: true }));

test.each([
  ["https://reg.example:443/v2/", "reg.example:443"],
  ["https://reg.example:5030/v2/", "Reg.Example:5030"],
  ["https://plain.example/v2/", "plain.example"],
  ["https://plain.example:5000/v2/", undefined],
  ["https://other.example/v2/", undefined],
])("%s uses the certificate directory %p", async (address, name) => {
  const certificates = new RegistryCertificates({ directory, systemBundles: [] });
  const { ca } = await certificates.tlsFor(new URL(address).host);
  expect(ca).toEqual(name === undefined ? undefined : [`the authority of ${name}`]);
});
