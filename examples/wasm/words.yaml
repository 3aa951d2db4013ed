# An hourly job that runs a WebAssembly module. examples/README.md shows how to build and load the image.
# `muster runs begin words --wait` runs it now, and `muster logs words` shows the output.
name: words
runtime: wasm
image: words:1
pull: never
command: [/notes.txt]
files:
  - path: /notes.txt
    content: |
      The same module runs
      on x86-64 and arm64.
resources: { memory: 64Mi }
job:
  schedule: "0 * * * *"
