/** The entry point of the WebAssembly runner, which is a program of its own (scripts/wasm-runner.ts). */
import { runnerMain } from "./runner-main.ts";

process.exit(await runnerMain(process.argv.slice(2)));
