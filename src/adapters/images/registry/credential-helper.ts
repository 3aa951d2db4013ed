/**
 * Asks a program that keeps logins for Docker (docker-credential-helpers): `docker-credential-NAME get`,
 * the registry on its input.
 */
import { homedir } from "node:os";
import * as v from "valibot";
import { isErrno } from "../../../linux/files.ts";
import { runProgram } from "../../../linux/run-program.ts";

export type Login =
  | { readonly kind: "password"; readonly user: string; readonly password: string }
  /** Buys tokens as a password does, and opens nothing else. */
  | { readonly kind: "identity-token"; readonly token: string };

export interface FoundLogin {
  readonly login?: Login;
  /** Why there is none although the file speaks of one, in words. */
  readonly trouble?: string;
}

const answerSchema = v.object({ Username: v.string(), Secret: v.string() });
/** The user name that stands for "the secret is an identity token". */
const tokenUser = "<token>";
const timeoutMs = 30_000;
const answerBytesMax = 1024 * 1024;
const complaintLengthMax = 200;

/** The helper runs as the agent does, with its environment. What it says it does not know is no trouble. */
export async function askHelper(name: string, registry: string, signal: AbortSignal): Promise<FoundLogin> {
  const program = `docker-credential-${name}`;
  if (!/^[\w.-]+$/.test(name)) return { trouble: `"${program}" is no name of a credential helper` };
  try {
    const { exitCode, stdout, stderr } = await runProgram([program, "get"], {
      // Services have no HOME, where most helpers keep their store.
      env: { HOME: homedir(), ...process.env },
      input: registry,
      timeoutMs,
      outputBytesMax: answerBytesMax,
      signal,
    });
    if (exitCode === 0) return { login: parseAnswer(stdout) };
    if (/credentials not found/i.test(stdout)) return {};
    const complaint = (stdout.trim() || stderr.trim()).slice(0, complaintLengthMax);
    return { trouble: `the helper ${program} failed: ${complaint || `status ${exitCode}`}` };
  } catch (error) {
    const isAbsent = isErrno(error, "ENOENT");
    const detail = isAbsent ? "it is not on the agent's PATH" : "its answer cannot be read";
    return { trouble: `the helper ${program} keeps its login, and ${detail}` };
  }
}

function parseAnswer(output: string): Login {
  const json: unknown = JSON.parse(output);
  const { Username: user, Secret: secret } = v.parse(answerSchema, json);
  return user === tokenUser
    ? { kind: "identity-token", token: secret }
    : { kind: "password", user, password: secret };
}
