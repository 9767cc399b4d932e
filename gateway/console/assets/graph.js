// Scrolls each graph to its selected node, or else to its entry. The page itself does not move.

for (const graph of document.querySelectorAll(".graph")) {
  const node = graph.querySelector("[aria-current]") ?? graph.querySelector(".entry");
  if (!node) continue;
  const [frame, box] = [graph.getBoundingClientRect(), node.getBoundingClientRect()];
  if (box.right > frame.right) graph.scrollLeft += box.left - frame.left - (frame.width - box.width) / 2;
  if (box.bottom > frame.bottom) graph.scrollTop += box.top - frame.top - (frame.height - box.height) / 2;
}
