"""Measures the contrast of the visible text on a page, as WCAG 2 defines it."""

from __future__ import annotations

from typing import Any

AA = 4.5  # WCAG level AA needs 4.5 to 1 for text of any size.
#: Returns the visible texts in an element with their contrast. It counts `opacity` and the shapes of a chart behind a
#: label, but ignores other pictures behind a text, and elements in front of it. WCAG exempts disabled elements.
_MEASURE = """root => {
    const canvas = new OffscreenCanvas(1, 1).getContext("2d", {willReadFrequently: true});
    const known = new Map();
    function parts(colour) {  // red, green, blue and alpha of whatever CSS takes for a colour, 0 to 1
        if (!known.has(colour)) {
            canvas.clearRect(0, 0, 1, 1);
            canvas.fillStyle = colour;
            canvas.fillRect(0, 0, 1, 1);
            const [r, g, b, a] = canvas.getImageData(0, 0, 1, 1).data;
            known.set(colour, [r / 255, g / 255, b / 255, a / 255]);
        }
        return known.get(colour);
    }
    const over = ([r, g, b, a], below) => [r, g, b].map((value, i) => value * a + below[i] * (1 - a));
    const dark = getComputedStyle(document.documentElement).colorScheme.includes("dark")
        && matchMedia("(prefers-color-scheme: dark)").matches;
    const backgrounds = new Map([[null, parts(dark ? "#121212" : "#ffffff")]]);  // Chromium's own
    function behind(node) {
        if (!backgrounds.has(node)) {
            backgrounds.set(node, over(parts(getComputedStyle(node).backgroundColor), behind(node.parentElement)));
        }
        return backgrounds.get(node);
    }
    const light = rgb => rgb.map(v => v <= 0.03928 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4)
        .reduce((sum, v, i) => sum + v * [0.2126, 0.7152, 0.0722][i], 0);
    function behindLabel(node) {  // the shapes that were painted before it, and cover its centre
        const box = node.getBoundingClientRect();
        const centre = new DOMPoint(box.x + box.width / 2, box.y + box.height / 2);
        let colour = behind(node);
        for (const shape of node.closest("svg").querySelectorAll("path, rect")) {
            if (shape.compareDocumentPosition(node) & Node.DOCUMENT_POSITION_PRECEDING) break;
            const style = getComputedStyle(shape);
            if (!style.fill.startsWith("rgb") || shape.closest("defs")) continue;
            if (!shape.isPointInFill(centre.matrixTransform(shape.getScreenCTM().inverse()))) continue;
            const [r, g, b, a] = parts(style.fill);
            colour = over([r, g, b, a * style.fillOpacity * style.opacity], colour);
        }
        return colour;
    }
    function contrast(node, colour, opacity) {
        const below = node.matches("svg[aria-label] *") ? behindLabel(node) : behind(node);
        const [r, g, b, a] = parts(colour);
        const [lighter, darker] = [light(over([r, g, b, a * opacity], below)), light(below)].sort((x, y) => y - x);
        return (lighter + 0.05) / (darker + 0.05);
    }
    const opacities = new Map([[null, 1]]);
    function opacity(node) {
        if (!opacities.has(node)) {
            opacities.set(node, Number(getComputedStyle(node).opacity) * opacity(node.parentElement));
        }
        return opacities.get(node);
    }
    const found = [];
    const add = (node, text, colour) => found.push([text.trim().slice(0, 60), contrast(node, colour, opacity(node))]);
    const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
    for (let text = walker.nextNode(); text; text = walker.nextNode()) {
        const node = text.parentElement;
        const said = text.data.trim();
        if (!said || node.closest(":disabled, style, script, title, option") || !node.checkVisibility()) continue;
        const style = getComputedStyle(node);
        if (style.visibility === "hidden" || style.clipPath !== "none") continue;
        add(node, said, node instanceof SVGElement ? style.fill : style.color);
    }
    for (const field of root.querySelectorAll("input:enabled, select:enabled, textarea:enabled")) {
        if (!field.checkVisibility()) continue;
        add(field, field.value || field.placeholder || field.tagName, getComputedStyle(field).color);
        if (field.placeholder) add(field, field.placeholder, getComputedStyle(field, "::placeholder").color);
    }
    return found;
}"""


def faint(elements: Any, least: float = AA) -> list[str]:
    """Return the texts in these elements that have too little contrast.

    At least one text must be visible.
    """
    found: list[tuple[str, float]] = elements.evaluate_all(f"roots => roots.flatMap({_MEASURE})")
    assert found
    return sorted({f"{text}: {ratio:.2f}" for text, ratio in found if ratio < least})
