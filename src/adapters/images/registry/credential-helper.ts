/** Client for Docker credential helpers: runs `docker-credential-NAME get` with the registry on stdin. */
import { homedir } from "node:os";
import * as v from "valibot";
import { isErrno } from "../../../linux/files.ts";
import { runProgram } from "../../../linux/run-program.ts";

export type Login =
  | { readonly kind: "password"; readonly user: string; readonly password: string }
  /** An OAuth2 refresh token, which can only be exchanged for access tokens. */
  | { readonly kind: "identity-token"; readonly token: string };

export interface FoundLogin {
  readonly login?: Login;
  /** The reason why no login was found, if Docker's config.json names a credential helper that failed. */
  readonly problem?: string;
}

const outputSchema = v.object({ Username: v.string(), Secret: v.string() });
/** The user name that marks the secret as an identity token. */
const tokenUser = "<token>";
const timeoutMs = 30_000;
const outputBytesMax = 1024 * 1024;
const errorLengthMax = 200;

/** Runs the helper with the agent's user and environment. "Credentials not found" is not an error. */
export async function queryHelper(name: string, registry: string, signal: AbortSignal): Promise<FoundLogin> {
  const program = `docker-credential-${name}`;
  if (!/^[\w.-]+$/.test(name)) return { problem: `"${program}" is not a valid credential helper name` };
  try {
    const { exitCode, stdout, stderr } = await runProgram([program, "get"], {
      // Most helpers store their credentials under HOME, which is unset in a system service.
      env: { HOME: homedir(), ...process.env },
      input: registry,
      timeoutMs,
      outputBytesMax,
      signal,
    });
    if (exitCode === 0) return { login: parseOutput(stdout) };
    if (/credentials not found/i.test(stdout)) return {};
    const errorText = (stdout.trim() || stderr.trim()).slice(0, errorLengthMax);
    return { problem: `the helper ${program} failed: ${errorText || `status ${exitCode}`}` };
  } catch (error) {
    const isAbsent = isErrno(error, "ENOENT");
    const detail = isAbsent ? "it is not on the agent's PATH" : "its output cannot be parsed";
    return { problem: `the login is stored in the helper ${program}, but ${detail}` };
  }
}

function parseOutput(output: string): Login {
  const json: unknown = JSON.parse(output);
  const { Username: user, Secret: secret } = v.parse(outputSchema, json);
  return user === tokenUser
    ? { kind: "identity-token", token: secret }
    : { kind: "password", user, password: secret };
}
