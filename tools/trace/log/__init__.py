"""What the tracker tells the page: its entries, and their Spanish text."""
