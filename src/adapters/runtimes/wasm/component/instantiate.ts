/** Links a transpiled component to WASI 0.2, which the Bytecode Alliance's preview2-shim implements. */
import { writeSync } from "node:fs";
import { isatty } from "node:tty";
import { runInThisContext } from "node:vm";
import { cli, filesystem } from "@bytecodealliance/preview2-shim";
import { WASIShim } from "@bytecodealliance/preview2-shim/instantiation";
import { isErrno } from "../../../../linux/files.ts";
import { defined } from "../../../../model/assert.ts";
import type { Program, Transpiled } from "../runner/child.ts";
import { unsupportedImports } from "../runner/failure.ts";

type Imports = Readonly<Record<string, unknown>>;
type Instantiate<T> = (core: (name: string) => unknown, imports: Imports) => Readonly<Record<string, T>>;

/** Compiles the component. Returns a function that creates an instance and returns its exported interface. */
export function instanceFactory<T>(program: Program, component: Transpiled): () => T {
  const imports = wasiImports(program);
  const missing = component.imports.filter((name) => imports[name] === undefined);
  if (missing.length > 0) throw unsupportedImports(program.path, missing, "WASI 0.2");
  const cores = new Map(component.cores.map(([name, bytes]) => [name, new WebAssembly.Module(bytes)]));
  // The bindings run as a script, because the container may have no writable directory for a module.
  const script = component.bindings.replaceAll(/^export /gm, "");
  const instantiate: Instantiate<T> = runInThisContext(
    `(() => {"use strict";${script}\nreturn instantiate})()`,
  );
  return () => defined(instantiate((name) => cores.get(name), imports)[component.exportName], "the export");
}

function wasiImports({ args, env }: Program): Imports {
  // File advice is optional, and the shim's implementation needs a native add-on.
  filesystem.types.Descriptor.prototype.advise = () => {};
  // The shim's own writes need the event loop, which does not run while the component does.
  cli.stdout.getStdout().blockingWriteAndFlush = (bytes) => writeFully(1, bytes);
  cli.stderr.getStderr().blockingWriteAndFlush = (bytes) => writeFully(2, bytes);
  const shim = new WASIShim({
    sandbox: { args: [...args], env, preopens: { "/": "/" } },
    performance: { mainThreadFilesystem: true },
  });
  return {
    ...shim.getImportObject(),
    // The shim reports every standard stream as a terminal.
    ...(isatty(0) ? {} : { "wasi:cli/terminal-stdin": { getTerminalStdin: () => undefined } }),
    ...(isatty(1) ? {} : { "wasi:cli/terminal-stdout": { getTerminalStdout: () => undefined } }),
    ...(isatty(2) ? {} : { "wasi:cli/terminal-stderr": { getTerminalStderr: () => undefined } }),
  };
}

function writeFully(fd: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length;) {
    try {
      at += writeSync(fd, bytes, at);
    } catch (error) {
      if (!isErrno(error, "EAGAIN")) throw error;
      Bun.sleepSync(1);
    }
  }
}
