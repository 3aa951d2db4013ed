import type { ExecSession } from "../../src/model/container/exec.ts";

/** The default server inside simulated containers: sends its port number, then echoes all input. */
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
