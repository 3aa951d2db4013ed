import type { ExecSession } from "../../src/model/container/exec.ts";

/** What simulated programs do with a connection: they say at which port they are, and then repeat what comes. */
export function echoSession(port: number): ExecSession {
  const chunks: Uint8Array[] = [new TextEncoder().encode(`port ${port}\n`)];
  const exit = Promise.withResolvers<number>();
  let arrival = Promise.withResolvers<void>();
  let isOver = false;
  const wake = (): void => {
    arrival.resolve();
    arrival = Promise.withResolvers();
  };
  const end = (): void => {
    isOver = true;
    exit.resolve(0);
    wake();
  };
  const output = async function* () {
    for (;;) {
      for (let data = chunks.shift(); data !== undefined; data = chunks.shift())
        yield { stream: "stdout" as const, data };
      if (isOver) return;
      await arrival.promise;
    }
  };
  return {
    output: output(),
    write: async (data) => {
      chunks.push(data);
      wake();
    },
    closeInput: async () => end(),
    resize: () => {},
    kill: end,
    exitCode: exit.promise,
  };
}
