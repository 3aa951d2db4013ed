/** The contract of `RemoteVolumes`. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { RemoteVolumes } from "../../src/ports/remote-volumes.ts";
import type { RemoteSource } from "../../src/model/storage/sources.ts";

export const share: RemoteSource = { type: "cifs", device: "//127.0.0.1/files", options: "password=hunter2" };
/** The harness makes a mount of this source fail. */
export const refusedShare: RemoteSource = { ...share, device: "//127.0.0.1/refused" };

/** `newMachine` returns a function that opens the port as a new agent on that machine would. */
export function runRemoteVolumesSuite(name: string, newMachine: () => () => RemoteVolumes): void {
  describe(`remote volumes: ${name}`, () => {
    const { signal } = new AbortController();
    let open: () => RemoteVolumes;

    beforeEach(() => {
      open = newMachine();
    });
    afterEach(async () => {
      for (const id of await open().list()) await open().unmount(id);
      expect(await open().list()).toEqual([]);
    });

    test("a new agent adopts a mount without asking the server", async () => {
      await open().mount("a", share, signal);
      const directory = await open().directory("a");
      expect(directory).toBeString();
      await open().mount("a", refusedShare, signal);
      expect([await open().directory("a"), await open().list()]).toEqual([directory, ["a"]]);
    });

    test("abort and unmount leave another mount of the same source alone, and can be repeated", async () => {
      const volumes = open();
      for (const id of ["a", "b"]) await volumes.mount(id, share, signal);
      await volumes.abort("a");
      expect(await volumes.directory("a")).toBeString();
      await volumes.unmount("a");
      await volumes.abort("a");
      await volumes.unmount("a");
      expect(await volumes.directory("a")).toBeUndefined();
      expect(await volumes.directory("b")).toBeString();
    });

    test("a failed mount has no directory, and its error does not quote the options", async () => {
      const failure = await open().mount("a", refusedShare, signal).catch(String);
      expect(failure).toContain("the server");
      expect(failure).not.toContain("hunter2");
      expect(await open().directory("a")).toBeUndefined();
    });

    test("a cancelled mount rejects", async () => {
      expect(await open().mount("a", share, AbortSignal.abort()).catch(String)).toContain("Abort");
      expect(await open().directory("a")).toBeUndefined();
    });
  });
}
