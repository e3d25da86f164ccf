// Draws the `mermaid` blocks in the MkDocs site; GitHub draws them itself. Only a page with a diagram
// fetches the library. Without a network, the page shows the diagram's source.
const blocks = [...document.querySelectorAll("code.language-mermaid")];

async function drawDiagrams() {
  window.mermaid.initialize({ startOnLoad: false, theme: "neutral" });
  for (const [index, block] of blocks.entries()) {
    const { svg } = await window.mermaid.render(`diagram-${index}`, block.textContent);
    block.parentElement.outerHTML = `<div style="margin-bottom: 24px">${svg}</div>`;
  }
}

if (blocks.length > 0) {
  const script = document.createElement("script");
  script.src = "https://cdn.jsdelivr.net/npm/mermaid@11.17.2/dist/mermaid.min.js";
  script.integrity = "sha384-EOXBFmc3gx5mb+vn0vPvvGqACToJD24hhacX5Yx+8NUUQrHIle/Qi5Bg9o3zKwW2";
  script.crossOrigin = "anonymous";
  script.onload = drawDiagrams;
  document.head.append(script);
}
