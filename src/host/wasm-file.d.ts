// Declares the type of a .wasm file imported as a file: its path, on disk or inside the compiled
// executable.

declare module "*.wasm" {
  const path: string;
  export default path;
}
