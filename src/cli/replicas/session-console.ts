/** Connects an exec or attach session to the user's console until the process exits or the user detaches. */
import type { ExecSession } from "../../model/container/exec.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { CliContext, ConsoleTerminal } from "../terminal/console.ts";
import { RunFailure, usageFailure } from "../terminal/failure.ts";

export interface AttachOptions {
  /** Undefined if the process or the user has no terminal. */
  readonly terminal: ConsoleTerminal | undefined;
  readonly passesInput: boolean;
  /** The key sequence that ends the session and leaves the process running. */
  readonly detachKeys: readonly number[];
  /** Called when all of the input has been sent. */
  readonly onInputEnd?: () => void;
}

export type SessionEnd =
  | { readonly kind: "ended"; readonly exitCode: number }
  | { readonly kind: "detached" }
  | { readonly kind: "interrupted" };

export async function attachConsole(
  session: ExecSession,
  { console }: CliContext,
  { terminal, passesInput, detachKeys, onInputEnd }: AttachOptions,
): Promise<SessionEnd> {
  const undo: (() => void)[] = [];
  const left: { isDetached: boolean; inputFailure?: Error } = { isDetached: false };
  const interrupt = (): void => session.kill();
  console.interrupted.addEventListener("abort", interrupt, { once: true });
  if (console.interrupted.aborted) interrupt();
  undo.push(() => console.interrupted.removeEventListener("abort", interrupt));
  if (terminal !== undefined) {
    if (passesInput) undo.push(terminal.raw());
    undo.push(
      terminal.onResize(() => {
        const { columns, rows } = terminal.size();
        session.resize(columns, rows);
      }),
    );
  }
  const detach = (): void => {
    left.isDetached = true;
    session.kill();
  };
  const abortInput = (error: unknown): void => {
    const reason = errorMessage(error);
    left.inputFailure = usageFailure(`standard input cannot be read: ${reason}`);
    session.kill();
  };
  try {
    // Not awaited, because the input may never end. The session ends when the process exits.
    if (passesInput)
      passInput(session, beforeKeys(console.input(), detachKeys, detach)).then(onInputEnd, abortInput);
    else await session.closeInput();
    for await (const { stream, data } of session.output)
      await (stream === "stdout" ? console.write(data) : console.writeError(data));
    return { kind: "ended", exitCode: await session.exitCode };
  } catch (error) {
    if (left.isDetached) return { kind: "detached" };
    if (console.interrupted.aborted) return { kind: "interrupted" };
    throw left.inputFailure ?? error;
  } finally {
    for (const step of undo.toReversed()) step();
  }
}

/** Throws the failure of an established session as a `RunFailure`, which exits with code 125. */
export function failAsBroken(error: unknown): never {
  if (!(error instanceof ProblemError)) throw error;
  const message = `the connection broke, so output may be missing: ${error.problem.message}`;
  throw new RunFailure(new ProblemError({ ...error.problem, message }, { cause: error }));
}

async function passInput(session: ExecSession, input: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const data of input) await session.write(data);
  await session.closeInput();
}

/** Yields the input up to the sequence `keys`, which may span chunks, and then calls `found`. */
export async function* beforeKeys(
  input: AsyncIterable<Uint8Array>,
  keys: readonly number[],
  found: () => void,
): AsyncGenerator<Uint8Array> {
  const [first] = keys;
  let matched = 0;
  for await (const piece of input) {
    // Fast path for nearly all input, especially a piped file.
    if (first === undefined || (matched === 0 && !piece.includes(first))) {
      yield piece;
      continue;
    }
    const passed: number[] = [];
    for (const byte of piece) {
      if (byte === keys[matched]) {
        matched += 1;
        if (matched < keys.length) continue;
        yield Uint8Array.from(passed);
        found();
        return;
      }
      // The bytes that matched so far were not the detach sequence after all, so pass them on to the process.
      passed.push(...keys.slice(0, matched));
      matched = byte === first ? 1 : 0;
      if (matched === 0) passed.push(byte);
    }
    if (passed.length > 0) yield Uint8Array.from(passed);
  }
  if (matched > 0) yield Uint8Array.from(keys.slice(0, matched));
}
